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

static inline size_t zhitm_character_length_(const char *text) {
    uint32_t character;
    return zhitm_read_character_(text, &character);
}

/** Returns the number of bytes before the first invalid character or 0 byte. */
static inline size_t zhitm_valid_length_(const char *text) {
    size_t length = 0;
    for (size_t step; (step = zhitm_character_length_(text + length)) > 0;) {
        length += step;
    }
    return length;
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
