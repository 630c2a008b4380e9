/* Checks and writes UTF-8. */

/** Returns the length of the character at `text`, or 0 if it is invalid or a 0 byte. It never reads beyond a 0 byte. */
static inline size_t zhitm_read_character_(const char *text, uint32_t *character) {
    static const uint32_t smallest[] = {0, 0, 0x80, 0x800, 0x10000};
    uint32_t code = *character = (unsigned char)text[0];
    if (code < 0xc0 || code > 0xf4) {
        return code > 0 && code < 0x80;
    }
    size_t length = code < 0xe0 ? 2 : code < 0xf0 ? 3 : 4;
    code &= 0x7fU >> length;
    for (size_t i = 1; i < length; i++) {
        if ((text[i] & 0xc0) != 0x80) {
            return 0;
        }
        code = code << 6 | ((unsigned char)text[i] & 0x3fU);
    }
    *character = code;
    int is_surrogate = code >= 0xd800 && code <= 0xdfff;
    return code < smallest[length] || code > 0x10ffff || is_surrogate ? 0 : length;
}

/** The same for text with `left` bytes remaining, which need not be null-terminated. */
static inline size_t zhitm_character_length_(const char *text, size_t left) {
    uint32_t character;
    char last[4] = {0};
    return zhitm_read_character_(left < sizeof last ? (const char *)memcpy(last, text, left) : text, &character);
}

#define ZHITM_EACH_BYTE_(byte) (UINT64_MAX / 255 * (byte))

/** Whether these eight bytes are ASCII, and neither control characters, quotes nor backslashes. */
static inline int zhitm_are_plain_(const char *text) {
    uint64_t word;
    memcpy(&word, text, sizeof word);
    uint64_t quotes = (word ^ ZHITM_EACH_BYTE_('"')) - ZHITM_EACH_BYTE_(1);
    uint64_t backslashes = (word ^ ZHITM_EACH_BYTE_('\\')) - ZHITM_EACH_BYTE_(1);
    return !((word | (word - ZHITM_EACH_BYTE_(' ')) | quotes | backslashes) & ZHITM_EACH_BYTE_(0x80));
}

/** Returns the number of bytes at the start of a text that need no escape in JSON. */
static inline size_t zhitm_plain_length_(const char *text, size_t length) {
    size_t at = 0;
    for (size_t step = 1; step > 0 && at < length; at += step) {
        if ((unsigned char)text[at] >= 0x80) {
            step = zhitm_character_length_(text + at, length - at);
        } else if (length - at >= 8 && zhitm_are_plain_(text + at)) {
            step = 8;
        } else {
            step = text[at] >= ' ' && text[at] != '"' && text[at] != '\\';
        }
    }
    return at;
}

/** Returns the number of bytes before the first invalid character or 0 byte. */
static inline size_t zhitm_valid_length_(const char *text, size_t length) {
    size_t at = zhitm_plain_length_(text, length);
    while (at < length && text[at] && (unsigned char)text[at] < 0x80) {
        at += 1 + zhitm_plain_length_(text + at + 1, length - at - 1);
    }
    return at;
}

/** Writes one to four bytes, and returns their number. */
static inline size_t zhitm_put_character_(char *to, uint32_t code) {
    static const uint32_t first_bits[] = {0, 0, 0xc0, 0xe0, 0xf0};
    size_t length = code < 0x80 ? 1 : code < 0x800 ? 2 : code < 0x10000 ? 3 : 4;
    for (size_t i = length - 1; i > 0; i--) {
        to[i] = (char)(0x80 | (code & 0x3f));
        code >>= 6;
    }
    to[0] = (char)(first_bits[length] | code);
    return length;
}
