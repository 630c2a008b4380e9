/* Reads and returns the markers `timedelta` and `datetime`, as microseconds. */

#define ZHITM_SECOND_ ((int64_t)1000000)
#define ZHITM_DAY_ (86400 * ZHITM_SECOND_)
#define ZHITM_DAYS_MAX_ (INT64_MAX / ZHITM_DAY_ - 1)

/** The days from 1970 to the first day of a month. The year is at least 1, and the month 13 is the next January. */
static inline int64_t zhitm_days_before_(int64_t year, int64_t month) {
    static const int days[] = {0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334, 365};
    int64_t februaries = year - (month <= 2);
    return (year - 1) * 365 + februaries / 4 - februaries / 100 + februaries / 400 + days[month - 1] - 719162;
}

/** Reads one character from `signs`, unless that is empty, and then `count` digits. Sets `*at` to NULL on failure. */
static inline int64_t zhitm_take_digits_(const char **at, const char *signs, int count, int least, int most) {
    int number = 0;
    if (*at && *signs) {
        *at = **at && strchr(signs, **at) ? *at + 1 : NULL;
    }
    for (; *at && count > 0; count--) {
        number = number * 10 + **at - '0';
        *at = zhitm_is_digit_(**at) ? *at + 1 : NULL;
    }
    *at = number >= least && number <= most ? *at : NULL;
    return *at ? number : least;
}

/** Reads a time of day or an offset: HH:MM, and perhaps seconds with a fraction. */
static inline int64_t zhitm_take_clock_(const char **at, const char *signs) {
    int64_t total = zhitm_take_digits_(at, signs, 2, 0, 23) * 3600 * ZHITM_SECOND_;
    total += zhitm_take_digits_(at, ":", 2, 0, 59) * 60 * ZHITM_SECOND_;
    if (!zhitm_begins_(*at, ':')) {
        return total;
    }
    total += zhitm_take_digits_(at, ":", 2, 0, 59) * ZHITM_SECOND_;
    if (zhitm_begins_(*at, '.')) {
        for (int64_t unit = ZHITM_SECOND_ / 10; zhitm_is_digit_(*++*at); unit /= 10) {
            total += (**at - '0') * unit;
        }
    }
    return total;
}

static inline int zhitm_convert_datetime_(const zhitm_place_ *place, const zhitm_value_ *value, int64_t *to) {
    if (value->form != ZHITM_IS_DATETIME_ && value->form != ZHITM_IS_STRING_) {
        return zhitm_wrong_type_(place, "a datetime", value);
    }
    zhitm_name_ text;
    zhitm_read_name_(value->content, text);
    const char *at = text;
    int64_t year = zhitm_take_digits_(&at, "", 4, 1, 9999);
    int64_t month = zhitm_take_digits_(&at, "-", 2, 1, 12);
    int64_t days = zhitm_days_before_(year, month);
    days += zhitm_take_digits_(&at, "-", 2, 1, (int)(zhitm_days_before_(year, month + 1) - days)) - 1;
    *to = days * ZHITM_DAY_ + zhitm_take_clock_(&at, "T ");
    if (zhitm_begins_(at, 'Z')) {
        at++;
    } else {
        *to += zhitm_begins_(at, '-') ? zhitm_take_clock_(&at, "-") : -zhitm_take_clock_(&at, "+");
    }
    return (at && !*at) || zhitm_must_be_(place, ZHITM_VALUE_ERROR_,
                                          "a datetime with its zone, such as 2026-12-24T18:00:00+01:00", text);
}

static inline int zhitm_convert_timedelta_(const zhitm_place_ *place, const zhitm_value_ *value, int64_t *to) {
    static const int64_t units[] = {ZHITM_DAY_, ZHITM_SECOND_, 1};
    static const int64_t limits[] = {ZHITM_DAYS_MAX_, 86399, 999999};
    const char *range = "a timedelta within 292,000 years";
    if (value->form == ZHITM_IS_NUMBER_) {
        zhitm_number_ seconds = zhitm_read_json_number_(value->content);
        double most = (double)(ZHITM_DAYS_MAX_ * 86400);
        if (seconds.kind == ZHITM_OVERFLOW_ || seconds.real < -most || seconds.real > most) {
            return zhitm_must_be_(place, ZHITM_VALUE_ERROR_, range, NULL);
        }
        int64_t whole = (int64_t)seconds.real;
        *to = whole * ZHITM_SECOND_ + (int64_t)((seconds.real - (double)whole) * 1e6 + (seconds.real < 0 ? -0.5 : 0.5));
        return 1;
    }
    if (value->form != ZHITM_IS_TIMEDELTA_ || zhitm_count_items_(value->content) != 3) {
        return zhitm_wrong_type_(place, "a timedelta, or a number of seconds", value);
    }
    const char *item = zhitm_first_(value->content);
    *to = 0;
    for (int i = 0; item && i < 3; i++, item = zhitm_next_(item)) {
        uint64_t count;
        if (!zhitm_read_natural_(item + (*item == '-'), &count) || count > (uint64_t)limits[i]) {
            return zhitm_must_be_(place, ZHITM_VALUE_ERROR_, range, NULL);
        }
        *to += (int64_t)count * (*item == '-' ? -units[i] : units[i]);
    }
    return 1;
}

/** Returns the whole days, and leaves the non-negative remainder in `microseconds`. */
static inline int64_t zhitm_take_days_(int64_t *microseconds) {
    int64_t days = *microseconds / ZHITM_DAY_ - (*microseconds % ZHITM_DAY_ < 0);
    *microseconds = (*microseconds % ZHITM_DAY_ + ZHITM_DAY_) % ZHITM_DAY_;
    return days;
}

static inline void zhit_return_timedelta(zhit_call *call, int64_t microseconds) {
    char text[48];
    int days = (int)zhitm_take_days_(&microseconds);
    snprintf(text, sizeof text, "%d,%d,%d", days, (int)(microseconds / ZHITM_SECOND_),
             (int)(microseconds % ZHITM_SECOND_));
    zhitm_add_between_(zhitm_begin_result_(call), "{\"$\":\"timedelta\",\"v\":[", text, "]}");
}

static inline void zhit_return_datetime(zhit_call *call, int64_t microseconds) {
    int64_t days = zhitm_take_days_(&microseconds);
    if (days < zhitm_days_before_(1, 1) || days >= zhitm_days_before_(10000, 1)) {
        zhit_raise(call, "Overflow", "cannot return a datetime: its year is not between 1 and 9999; return a number");
        return;
    }
    int year = (int)((days - zhitm_days_before_(1, 1)) / 366) + 1;
    int month = 1;
    while (zhitm_days_before_(year + 1, 1) <= days) {
        year++;
    }
    while (month < 12 && zhitm_days_before_(year, month + 1) <= days) {
        month++;
    }
    char text[96];
    int seconds = (int)(microseconds / ZHITM_SECOND_);
    snprintf(text, sizeof text, "%04d-%02d-%02dT%02d:%02d:%02d.%06d", year, month,
             (int)(days - zhitm_days_before_(year, month)) + 1, seconds / 3600, seconds / 60 % 60, seconds % 60,
             (int)(microseconds % ZHITM_SECOND_));
    zhitm_add_between_(zhitm_begin_result_(call), "{\"$\":\"datetime\",\"v\":\"", text, "+00:00\"}");
}
