/* The pattern and the sum of libraries/conformance/README.md, for both drivers in C. */
#ifndef BODY_H
#define BODY_H

#include <stddef.h>
#include <stdint.h>

/** The length and the Adler-32 of a body. */
typedef struct body_sum {
    unsigned long long length;
    uint32_t adler;
} body_sum;

#define EMPTY_SUM {0, 1}

static inline void add_to_sum(body_sum *sum, const void *bytes, size_t length) {
    uint32_t low = sum->adler & 0xffff;
    uint32_t high = sum->adler >> 16;
    for (size_t i = 0; i < length; i++) {
        low = (low + ((const unsigned char *)bytes)[i]) % 65521;
        high = (high + low) % 65521;
    }
    sum->adler = high << 16 | low;
    sum->length += length;
}

/** Writes `length` bytes of the pattern, beginning with byte number `start`. */
static inline void write_pattern(void *to, size_t start, size_t length) {
    for (size_t i = 0; i < length; i++) {
        ((unsigned char *)to)[i] = (unsigned char)((start + i) % 251);
    }
}

#endif
