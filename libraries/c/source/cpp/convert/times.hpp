/* The durations and time points of <chrono>. Pages have microseconds, so a result loses finer digits. */

namespace zhit::detail {

constexpr int64_t common_divisor(int64_t a, int64_t b) {
    return b == 0 ? a : common_divisor(b, a % b);
}

template <class T> struct duration_value : traits {
    using Count = typename T::rep;

    /* So many ticks last so many microseconds. */
    static constexpr int64_t divisor = common_divisor(1000000, T::period::den);
    static constexpr int64_t ticks = T::period::den / divisor;
    static constexpr int64_t micros = T::period::num * (1000000 / divisor);

    static T from_microseconds(zhit_call *call, int index, int64_t value) {
        if constexpr (std::is_floating_point_v<Count>) {
            return T(static_cast<Count>(static_cast<long double>(value) * ticks / micros));
        } else {
            if (ticks == 1 && value % micros != 0) {
                refuse_argument(call, index, "a multiple of " + std::to_string(micros) + " microseconds; round it");
            }
            int64_t whole = value / micros;
            int64_t rest = (value % micros * ticks + (value < 0 ? -micros : micros) / 2) / micros;
            int64_t most = (INT64_MAX - (value < 0 ? -rest : rest)) / ticks;
            bool fits = whole >= -most && whole <= most;
            int64_t count = fits ? whole * ticks + rest : 0;
            if (std::numeric_limits<Count>::digits == 63 && micros == 1 && (whole == most || whole == -most)) {
                return whole < 0 ? (T::min)() : (T::max)(); /* these stand for "never", and must stay equal */
            }
            if (!fits || static_cast<int64_t>(static_cast<Count>(count)) != count ||
                (std::is_unsigned_v<Count> && count < 0)) {
                refuse_argument(call, index, "within the range of " + cpp_name(spelling<T>()));
            }
            return T(static_cast<Count>(count));
        }
    }
    static int64_t to_microseconds(T value) {
        long double near_value = static_cast<long double>(value.count()) * micros / ticks;
        if (!(near_value > -9.2e18L && near_value < 9.2e18L)) {
            throw error("Overflow", "cannot return a time: it exceeds 290,000 years; return a number");
        }
        if constexpr (std::is_floating_point_v<Count>) {
            return static_cast<int64_t>(near_value + (near_value < 0 ? -0.5L : 0.5L));
        } else {
            int64_t count = widen(value.count());
            return count / ticks * micros + count % ticks * micros / ticks;
        }
    }
    static std::string name(usage) {
        return "timedelta";
    }
    static T read(zhit_call *call, int index) {
        return from_microseconds(call, index, zhit_timedelta(call, index));
    }
    template <class How> static void write(zhit_call *call, T value) {
        zhit_return_timedelta(call, to_microseconds(value));
    }
};

template <template <class, class> class Duration, class Count, class Period>
struct shipped<Duration<Count, Period>, std::enable_if_t<std::is_arithmetic_v<Count> &&
                                                         std::is_same_v<typename Duration<Count, Period>::rep, Count> &&
                                                         (Duration<Count, Period>::period::den > 0)>>
    : unless_registered<Duration<Count, Period>, duration_value<Duration<Count, Period>>> {};

template <class Clock, class = void> constexpr bool has_dates = false;
template <class Clock> inline constexpr bool has_dates<Clock, std::void_t<decltype(Clock::from_time_t(0))>> = true;

/** Only system_clock has dates. A point of steady_clock is the time since its start. */
template <class T> struct time_point_value : traits {
    using Since = duration_value<typename T::duration>;
    static constexpr bool is_date = has_dates<typename T::clock>;

    static std::string name(usage) {
        if (!is_date && !T::clock::is_steady) {
            refuse("the start of @ is unknown; convert the time to system_clock",
                   cpp_name(spelling<typename T::clock>()));
        }
        return is_date ? "datetime" : "timedelta";
    }
    static T read(zhit_call *call, int index) {
        return T(Since::from_microseconds(call, index, (is_date ? zhit_datetime : zhit_timedelta)(call, index)));
    }
    template <class How> static void write(zhit_call *call, T value) {
        (is_date ? zhit_return_datetime : zhit_return_timedelta)(call,
                                                                 Since::to_microseconds(value.time_since_epoch()));
    }
};

template <template <class, class> class Point, class Clock, class Duration>
struct shipped<Point<Clock, Duration>, std::void_t<decltype(Point<Clock, Duration>::clock::is_steady),
                                                   decltype(&Point<Clock, Duration>::time_since_epoch)>>
    : unless_registered<Point<Clock, Duration>, time_point_value<Point<Clock, Duration>>> {};

} // namespace zhit::detail
