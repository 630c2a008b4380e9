#define ZHIT_PIECE_ 65536      /* small writes are collected up to this size */
#define ZHIT_OPTION_MAX_ 256   /* the longest value of an option, in bytes */
#define ZHIT_FAILURE_MAX_ 4000 /* the longest text of zhit_fail, in bytes. The worker passes on no more */

/* Numbers in frames are big endian. */
static inline void zhit_put_number_(char *to, uint64_t number, int bytes) {
    for (; bytes-- > 0; number >>= 8) {
        to[bytes] = (char)(number & 255);
    }
}

static inline uint64_t zhit_get_number_(const char *from, int bytes) {
    uint64_t number = 0;
    for (int i = 0; i < bytes; i++) {
        number = number << 8 | (unsigned char)from[i];
    }
    return number;
}
