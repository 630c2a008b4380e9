/* Writes JSON, whatever the locale is. */

#define ZHITM_EXACT_MAX_ (((int64_t)1 << 53) - 1) /* beyond this, an integer needs a marker */
#define ZHITM_INFINITY_ ((uint64_t)0x7ff << 52)   /* bit patterns, which work even with -ffast-math */
#define ZHITM_NAN_ ((uint64_t)0xfff << 51)
#define ZHITM_SIGN_ ((uint64_t)1 << 63)

static inline uint64_t zhitm_bits_of_(double value) {
    uint64_t bits;
    memcpy(&bits, &value, sizeof bits);
    return bits;
}

static inline void zhitm_add_digits_(zhitm_buffer_ *buffer, uint64_t number, unsigned base) {
    char digits[20];
    size_t start = sizeof digits;
    do {
        digits[--start] = "0123456789abcdef"[base == 10 ? number % 10 : number % 16]; /* constant divisors are fast */
        number = base == 10 ? number / 10 : number / 16;
    } while (number > 0);
    zhitm_add_(buffer, digits + start, sizeof digits - start);
}

static inline void zhitm_add_integer_(zhitm_buffer_ *buffer, int64_t value) {
    uint64_t magnitude = value < 0 ? 0 - (uint64_t)value : (uint64_t)value;
    int is_exact = magnitude <= ZHITM_EXACT_MAX_;
    zhitm_add_plain_(buffer, is_exact ? "" : "{\"$\":\"int\",\"v\":\"");
    zhitm_add_plain_(buffer, value < 0 ? "-" : "");
    zhitm_add_digits_(buffer, magnitude, is_exact ? 10 : 16);
    zhitm_add_plain_(buffer, is_exact ? "" : "\"}");
}

static inline void zhitm_add_finite_(zhitm_buffer_ *buffer, double value) {
    char text[ZHITM_DOUBLE_SIZE_];
    size_t length = zhitm_print_usual_(text, zhitm_bits_of_(value));
    if (length > 0) {
        zhitm_add_(buffer, text, length);
        return;
    }
    zhitm_print_any_(text, value);
    size_t whole = strspn(text, "-0123456789");
    const char *rest = text + whole;
    zhitm_add_(buffer, text, whole);
    if (*rest != 'e') { /* the locale's separator may have several bytes */
        zhitm_add_plain_(buffer, *rest ? "." : ".0");
        rest += strcspn(rest, "0123456789");
    }
    zhitm_add_plain_(buffer, rest);
}

static inline void zhitm_add_double_(zhitm_buffer_ *buffer, double value) {
    uint64_t bits = zhitm_bits_of_(value);
    uint64_t magnitude = bits & ~ZHITM_SIGN_;
    if (magnitude < ZHITM_INFINITY_) {
        zhitm_add_finite_(buffer, value);
        return;
    }
    const char *infinity = bits & ZHITM_SIGN_ ? "-inf" : "inf";
    zhitm_add_plain_(buffer, "{\"$\":\"float\",\"v\":\"");
    zhitm_add_plain_(buffer, magnitude == ZHITM_INFINITY_ ? infinity : "nan");
    zhitm_add_plain_(buffer, "\"}");
}

static inline void zhitm_add_escape_(zhitm_buffer_ *buffer, unsigned char byte) {
    if (byte >= 0x80) {
        buffer->is_lossy = 1;
        zhitm_add_plain_(buffer, "\\ufffd");
    } else if (byte >= ' ' || byte == '\n') {
        zhitm_add_plain_(buffer, "\\");
        zhitm_add_(buffer, byte == '\n' ? (const void *)"n" : &byte, 1);
    } else {
        zhitm_add_plain_(buffer, byte < 16 ? "\\u000" : "\\u00");
        zhitm_add_digits_(buffer, byte, 16);
    }
}

/** Adds the content of a string. */
static inline void zhitm_add_escaped_(zhitm_buffer_ *buffer, const char *text, size_t length) {
    for (size_t at = 0; at < length && buffer->room == ZHITM_HAS_ROOM_;) {
        size_t count = zhitm_plain_length_(text + at, length - at);
        zhitm_add_(buffer, text + at, count);
        at += count;
        if (at < length) {
            zhitm_add_escape_(buffer, (unsigned char)text[at++]);
        }
    }
}

static inline void zhitm_add_quoted_(zhitm_buffer_ *buffer, const char *text, size_t length) {
    zhitm_add_plain_(buffer, "\"");
    zhitm_add_escaped_(buffer, text, length);
    zhitm_add_plain_(buffer, "\"");
}

/** Adds a string that consists of a `prefix`, which needs no escapes, and any text. */
static inline void zhitm_add_string_(zhitm_buffer_ *buffer, const char *prefix, const char *text) {
    zhitm_add_plain_(buffer, "\"");
    zhitm_add_plain_(buffer, prefix);
    zhitm_add_escaped_(buffer, text, strlen(text));
    zhitm_add_plain_(buffer, "\"");
}
