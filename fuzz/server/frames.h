/* A decoder of frames, written from docs/sockets.md. It shares no code with zhit.h, and always sees the whole stream at once. */
#ifndef FRAMES_H
#define FRAMES_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define CHECK(condition, what) ((condition) ? (void)0 : (fprintf(stderr, "%s:%d: %s\n", __FILE__, __LINE__, what), abort()))

enum { HEAD = 5, OTHER_FRAME_MAX = 65536, REQUESTS_MAX = 1024 };

struct bytes {
    uint8_t *at;
    size_t length, size;
};

struct frame {
    uint8_t type;
    const uint8_t *payload;
    size_t length;
};

/* A complete request. */
struct request {
    size_t start, length; /* in `bodies` */
    size_t end;           /* in the stream */
};

/* What a client's stream means. */
struct meaning {
    struct bytes bodies;
    struct request requests[REQUESTS_MAX];
    bool may_be_cancelled[REQUESTS_MAX];
    size_t count;
    size_t valid_count;    /* requests before the first frame that a server may refuse */
    bool has_offer;        /* the stream has a frame L, which only a worker may send */
    bool has_late_options; /* a frame H that is not the first frame of the server's connection */
};

static void append(struct bytes *bytes, const void *more, size_t length) {
    if (!bytes->at || bytes->length + length > bytes->size) {
        bytes->size = 2 * (bytes->length + length) + 1;
        bytes->at = realloc(bytes->at, bytes->size);
        CHECK(bytes->at, "out of memory");
    }
    if (length > 0) memcpy(bytes->at + bytes->length, more, length);
    bytes->length += length;
}

static void append_number(struct bytes *bytes, uint64_t number, int width) {
    while (width-- > 0) append(bytes, &(uint8_t){(uint8_t)(number >> 8 * width)}, 1);
}

static void append_head(struct bytes *bytes, char type, size_t length) {
    append(bytes, &type, 1);
    append_number(bytes, length, 4);
}

static uint64_t number_at(const uint8_t *at, int width) {
    uint64_t number = 0;
    while (width-- > 0) number = number * 256 + *at++;
    return number;
}

/* Reads the frame at `*offset`, and moves the offset behind it. Returns false if the frame is incomplete. */
static bool next_frame(const struct bytes *stream, size_t *offset, struct frame *frame) {
    size_t left = stream->length - *offset;
    if (left < HEAD) return false;
    const uint8_t *head = stream->at + *offset;
    *frame = (struct frame){head[0], head + HEAD, number_at(head + 1, 4)};
    if (frame->length > left - HEAD) return false;
    *offset += HEAD + frame->length;
    return true;
}

static bool is_valid_from_client(struct frame frame) {
    if (frame.type == 'D' || frame.type == 'E') return true;
    if (frame.type == 'C') return frame.length == 8;
    return frame.length <= OTHER_FRAME_MAX && !memchr("FKLPX", frame.type, 5);
}

/* `follows_offer`: the worker has already sent the first frames. */
static void decode(const struct bytes *stream, bool follows_offer, struct meaning *meaning) {
    *meaning = (struct meaning){.bodies = {meaning->bodies.at, 0, meaning->bodies.size}};
    append(&meaning->bodies, "", 0);
    bool is_valid = true;
    size_t start = 0;
    struct frame frame;
    for (size_t offset = 0; next_frame(stream, &offset, &frame);) {
        meaning->has_late_options |= frame.type == 'H' && (follows_offer || offset > HEAD + frame.length);
        is_valid &= is_valid_from_client(frame) && !meaning->has_late_options;
        meaning->has_offer |= frame.type == 'L';
        if (frame.type == 'C' && frame.length == 8) {
            uint64_t number = number_at(frame.payload, 8);
            if (number >= 1 && number <= REQUESTS_MAX) meaning->may_be_cancelled[number - 1] = true;
        }
        if (frame.type == 'D' || frame.type == 'E') append(&meaning->bodies, frame.payload, frame.length);
        if (frame.type != 'E') continue;
        meaning->requests[meaning->count++] = (struct request){start, meaning->bodies.length - start, offset};
        meaning->valid_count += is_valid;
        start = meaning->bodies.length;
    }
}

#endif
