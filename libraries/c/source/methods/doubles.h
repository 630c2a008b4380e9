/* Prints finite doubles ten times as fast as printf. The digits must match %.17g, because a replay compares bytes. */

#define ZHITM_DOUBLE_SIZE_ 48
#define ZHITM_E16_ ((uint64_t)100000000 * 100000000)

#if defined(__GNUC__) && defined(__SIZEOF_INT128__)
__extension__ typedef unsigned __int128 zhitm_wide_;

/** Rounds mantissa * 2^exponent * 10^scale to the nearest integer, and ties to the even one. 5^20 has 47 bits. */
static inline uint64_t zhitm_scale_(uint64_t mantissa, int exponent, int scale) {
    uint64_t fives = 1;
    for (int i = 0; i < scale; i++) {
        fives *= 5;
    }
    zhitm_wide_ exact = (zhitm_wide_)mantissa * fives;
    int shift = -exponent - scale;
    if (shift <= 0) {
        return (uint64_t)(exact << -shift);
    }
    return (uint64_t)((exact + ((zhitm_wide_)1 << (shift - 1)) - 1 + (exact >> shift & 1)) >> shift);
}

/** Prints zero, and magnitudes from 2^-13 to 2^53, which need no exponent. Returns the length, or 0 for others. */
static inline size_t zhitm_print_usual_(char *text, uint64_t bits) {
    int power = (int)(bits >> 52 & 0x7ff) - 1023;
    uint64_t digits = 0;
    int decimals = 1;
    if (bits << 1) {
        if (power < -13 || power > 52) {
            return 0;
        }
        uint64_t mantissa = bits << 12 >> 12 | (uint64_t)1 << 52;
        decimals = 20 - (power * 1233 + 4 * 4096) / 4096; /* 1233 / 4096 is log10(2); this may be one too many */
        if ((digits = zhitm_scale_(mantissa, power - 52, decimals)) >= 10 * ZHITM_E16_) {
            digits = zhitm_scale_(mantissa, power - 52, --decimals);
        }
    }
    for (; decimals > 1 && digits % 10 == 0; decimals--) {
        digits /= 10;
    }
    char *at = text + ZHITM_DOUBLE_SIZE_;
    for (; digits > 0 || decimals >= 0; digits /= 10) {
        *--at = (char)('0' + digits % 10);
        if (--decimals == 0) {
            *--at = '.';
        }
    }
    if (bits >> 63) {
        *--at = '-';
    }
    size_t length = (size_t)(text + ZHITM_DOUBLE_SIZE_ - at);
    memmove(text, at, length);
    return length;
}
#else
#define zhitm_print_usual_(text, bits) 0
#endif

/** Prints any finite double, possibly with the locale's decimal separator. */
static inline void zhitm_print_any_(char *text, double value) {
#if defined(ZHITM_HAS_CHARCONV_) && defined(__cpp_lib_to_chars)
    *std::to_chars(text, text + ZHITM_DOUBLE_SIZE_ - 1, value, std::chars_format::general, 17).ptr = 0;
#else
    unsigned rounding = zhitm_swap_rounding_(0);
    snprintf(text, ZHITM_DOUBLE_SIZE_, "%.17g", value);
    zhitm_swap_rounding_(rounding);
#endif
}
