/* Reads numbers from JSON, from markers and from the buffers of arrays, whatever the locale is. */

#define ZHITM_EXPONENT_MAX_ 100000 /* a larger exponent has the same effect */

typedef enum zhitm_number_kind_ {
    ZHITM_NO_NUMBER_,
    ZHITM_TRUTH_,       /* in `integer` */
    ZHITM_INTEGER_,     /* in `integer` and `real` */
    ZHITM_BIG_INTEGER_, /* beyond int64; in `real` */
    ZHITM_REAL_,        /* in `real` */
    ZHITM_OVERFLOW_     /* beyond double, or beyond ZHIT_NUMBER_MAX */
} zhitm_number_kind_;

typedef struct zhitm_number_ {
    zhitm_number_kind_ kind;
    int64_t integer;
    double real;
} zhitm_number_;

static inline zhitm_number_ zhitm_new_number_(zhitm_number_kind_ kind, int64_t integer, double real) {
    zhitm_number_ number = {kind, integer, real};
    return number;
}

static inline zhitm_number_ zhitm_real_of_bits_(uint64_t bits) {
    double real;
    memcpy(&real, &bits, sizeof real);
    return zhitm_new_number_(ZHITM_REAL_, 0, real);
}

static inline zhitm_number_ zhitm_signed_(int is_negative, uint64_t magnitude) {
    double real = is_negative ? -(double)magnitude : (double)magnitude;
    if (magnitude > (uint64_t)INT64_MAX + (is_negative ? 1 : 0)) {
        return zhitm_new_number_(ZHITM_BIG_INTEGER_, 0, real);
    }
    int64_t integer = is_negative && magnitude > 0 ? -(int64_t)(magnitude - 1) - 1 : (int64_t)magnitude;
    return zhitm_new_number_(ZHITM_INTEGER_, integer, real);
}

/** Reads digits, and returns their end. Returns NULL if they exceed 64 bits. */
static inline const char *zhitm_read_digits_(const char *at, int base, uint64_t *number) {
    *number = 0;
    for (int digit; (digit = zhitm_hex_digit_(*at)) >= 0 && digit < base; at++) {
        if (*number >> 59 && *number > (UINT64_MAX - (uint64_t)digit) / (uint64_t)base) { /* rarely needs to divide */
            return NULL;
        }
        *number = *number * (uint64_t)base + (uint64_t)digit;
    }
    return at;
}

static inline int zhitm_begins_fraction_(char c) {
    return c == '.' || c == 'e' || c == 'E';
}

/** Reads a size, an index or the number of a handle. Returns 0 if the value is something else. */
static inline int zhitm_read_natural_(const char *json, uint64_t *number) {
    *number = 0;
    const char *end = json && zhitm_is_digit_(*json) ? zhitm_read_digits_(json, 10, number) : NULL;
    return end && !zhitm_begins_fraction_(*end);
}

/** `text` must have no decimal separator, because strtod expects that of the locale. */
static inline zhitm_number_ zhitm_round_(zhitm_number_kind_ kind, const char *text) {
    double real = strtod(text, NULL);
    int is_finite = (zhitm_bits_of_(real) & ~ZHITM_SIGN_) < ZHITM_INFINITY_;
    return zhitm_new_number_(is_finite ? kind : ZHITM_OVERFLOW_, 0, real);
}

/** Reads what follows the `e` of a number. */
static inline long zhitm_read_exponent_(const char *at) {
    uint64_t magnitude;
    int is_negative = *at == '-';
    if (!zhitm_read_digits_(at + !zhitm_is_digit_(*at), 10, &magnitude) || magnitude > ZHITM_EXPONENT_MAX_) {
        magnitude = ZHITM_EXPONENT_MAX_;
    }
    return is_negative ? -(long)magnitude : (long)magnitude;
}

/** Reads any number of JSON as a double. It passes 1.5 to strtod as 15e-1. */
static inline zhitm_number_ zhitm_read_decimal_(const char *at) {
    char text[ZHIT_NUMBER_MAX + 16];
    size_t length = 0;
    long exponent = 0;
    int has_point = 0;
    for (; *at == '-' || *at == '.' || zhitm_is_digit_(*at); at++) {
        if (length == ZHIT_NUMBER_MAX) {
            return zhitm_new_number_(ZHITM_OVERFLOW_, 0, 0);
        }
        if (*at == '.') {
            has_point = 1;
        } else {
            text[length++] = *at;
            exponent -= has_point;
        }
    }
    int has_exponent = *at == 'e' || *at == 'E';
    exponent += has_exponent ? zhitm_read_exponent_(at + 1) : 0;
    memcpy(text + length, exponent < 0 ? "e-000000" : "e+000000", sizeof "e+000000");
    for (char *digit = text + length + 7; exponent != 0; exponent /= 10) {
        *digit-- = (char)('0' + labs(exponent % 10));
    }
    return zhitm_round_(has_point || has_exponent ? ZHITM_REAL_ : ZHITM_BIG_INTEGER_, text);
}

static inline zhitm_number_ zhitm_read_json_number_(const char *json) {
    uint64_t magnitude;
    int is_negative = *json == '-';
    const char *end = zhitm_read_digits_(json + is_negative, 10, &magnitude);
    return end && !zhitm_begins_fraction_(*end) ? zhitm_signed_(is_negative, magnitude) : zhitm_read_decimal_(json);
}

/** Reads the content of the marker `int`. */
static inline zhitm_number_ zhitm_read_hex_(const char *json) {
    char text[ZHIT_NUMBER_MAX + 1];
    size_t length = zhitm_begins_(json, '"') ? zhitm_decode_string_(json, text, sizeof text) : 0;
    if (length == 0 || length == sizeof text) {
        return zhitm_new_number_(length == 0 ? ZHITM_NO_NUMBER_ : ZHITM_OVERFLOW_, 0, 0);
    }
    int is_negative = text[0] == '-';
    const char *digits = text + is_negative;
    if (!*digits || digits + strspn(digits, "0123456789abcdefABCDEF") != text + length) {
        return zhitm_new_number_(ZHITM_NO_NUMBER_, 0, 0);
    }
    uint64_t magnitude;
    if (zhitm_read_digits_(digits, 16, &magnitude)) {
        return zhitm_signed_(is_negative, magnitude);
    }
    char literal[sizeof text + 8];
    snprintf(literal, sizeof literal, "%s0x%s", is_negative ? "-" : "", digits);
    return zhitm_round_(ZHITM_BIG_INTEGER_, literal);
}

/** Reads the content of the marker `float`. */
static inline zhitm_number_ zhitm_read_nonfinite_(const char *json) {
    zhitm_name_ name;
    zhitm_read_name_(json, name);
    if (strcmp(name, "nan") == 0) {
        return zhitm_real_of_bits_(ZHITM_NAN_);
    }
    if (strcmp(name, "inf") == 0 || strcmp(name, "-inf") == 0) {
        return zhitm_real_of_bits_(ZHITM_INFINITY_ | (name[0] == '-' ? ZHITM_SIGN_ : 0));
    }
    return zhitm_new_number_(ZHITM_NO_NUMBER_, 0, 0);
}

/** The type of the items of an `ndarray`. */
typedef struct zhitm_dtype_ {
    char order; /* '<' or '>' */
    char kind;  /* 'b', 'i', 'u' or 'f' */
    size_t size;
} zhitm_dtype_;

#if defined(__BYTE_ORDER__) && __BYTE_ORDER__ == __ORDER_BIG_ENDIAN__
#define ZHITM_OWN_ORDER_ '>'
#else
#define ZHITM_OWN_ORDER_ '<'
#endif

/** Returns 0 for other types than bools, integers, and floats of 32 or 64 bits. */
static inline int zhitm_read_dtype_(const char *json, zhitm_dtype_ *dtype) {
    static const char known[][3] = {"b1", "i1", "i2", "i4", "i8", "u1", "u2", "u4", "u8", "f4", "f8"};
    zhitm_name_ name;
    zhitm_read_name_(json, name);
    int has_order = name[0] == '<' || name[0] == '>' || name[0] == '|';
    for (size_t i = 0; has_order && i < sizeof known / sizeof *known; i++) {
        if (strcmp(name + 1, known[i]) == 0) {
            dtype->order = name[0];
            dtype->kind = known[i][0];
            dtype->size = (size_t)(known[i][1] - '0');
            return name[0] != '|' || dtype->size == 1;
        }
    }
    return 0;
}

static inline zhitm_number_ zhitm_read_item_(const char *item, const zhitm_dtype_ *dtype) {
    uint64_t bits = 0;
    uint64_t ones = 0;
    for (size_t i = 0; i < dtype->size; i++) {
        bits = bits << 8 | (unsigned char)item[dtype->order == '>' ? i : dtype->size - 1 - i];
        ones = ones << 8 | 0xff;
    }
    if (dtype->kind == 'b') {
        return zhitm_new_number_(ZHITM_TRUTH_, bits != 0, 0);
    }
    if (dtype->kind != 'f') {
        int is_negative = dtype->kind == 'i' && bits > ones / 2;
        return zhitm_signed_(is_negative, is_negative ? ones - bits + 1 : bits);
    }
    if (dtype->size == sizeof(double)) {
        return zhitm_real_of_bits_(bits);
    }
    float real;
    uint32_t low_bits = (uint32_t)bits;
    memcpy(&real, &low_bits, sizeof real);
    return zhitm_new_number_(ZHITM_REAL_, 0, (double)real);
}
