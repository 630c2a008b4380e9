/* The frames of docs/sockets.md, which client and server share. */

#define ZHIT_HEAD_ 5            /* a frame begins with one byte for its type, and four for its length */
#define ZHIT_PIECE_ 65536       /* small writes are collected up to this size */
#define ZHIT_DIRECT_ 16384      /* from this size on, the kernel reads into the memory of the user */
#define ZHIT_LONG_FRAME_ 262144 /* a large write checks after so many bytes whether it is cancelled */
#define ZHIT_CONTROL_MAX_ 65536 /* the longest frame other than D and E, in bytes */
#define ZHIT_OPTION_MAX_ 256    /* the longest value of an option, in bytes */
#define ZHIT_FAILURE_MAX_ 4000  /* the longest text of zhit_fail, in bytes. The worker passes on no more */

/** Writes a number in big endian. */
static inline void zhit_put_number_(char *to, uint64_t number, int bytes) {
    for (int i = bytes - 1; i >= 0; i--) {
        to[i] = (char)(number & 255);
        number >>= 8;
    }
}

/** Reads a number in big endian. */
static inline uint64_t zhit_get_number_(const char *from, int bytes) {
    uint64_t number = 0;
    for (int i = 0; i < bytes; i++) {
        number = number << 8 | (unsigned char)from[i];
    }
    return number;
}

static inline void zhit_put_head_(char *to, char type, size_t length) {
    to[0] = type;
    zhit_put_number_(to + 1, length, 4);
}

/** Whether frames of this type have the bytes of a request or reply. */
static inline int zhit_is_body_(char type) {
    return type == 'D' || type == 'E';
}

/** The longest payload that a frame of this type may have. */
static inline size_t zhit_frame_max_(char type) {
    return zhit_is_body_(type) ? INT32_MAX : ZHIT_CONTROL_MAX_;
}

static inline size_t zhit_min_(size_t a, size_t b) {
    return a < b ? a : b;
}

/** Makes a buffer of `*size` bytes hold at least `wanted`. Returns 0 without memory. */
static inline int zhit_reserve_(char **buffer, size_t *size, size_t wanted) {
    if (wanted <= *size) {
        return 1;
    }
    /* Doubling keeps the time linear. */
    size_t larger_size = *size <= SIZE_MAX / 2 && 2 * *size > wanted ? 2 * *size : wanted;
    char *larger = (char *)realloc(*buffer, larger_size);
    if (!larger) {
        return 0;
    }
    *buffer = larger;
    *size = larger_size;
    return 1;
}

/** Copies a struct of the user, which begins with its size. Fields that an older version lacks become 0. */
static inline void zhit_copy_fields_(void *to, size_t size, const void *from) {
    size_t given = 0;
    memset(to, 0, size);
    if (from) {
        memcpy(&given, from, sizeof given);
        memcpy(to, from, given > 0 ? zhit_min_(given, size) : size);
    }
}
