/* Fuzzes the calls of zhit_methods.h: fuzz/run 60 methods

   Each input is one page: a byte with its plan, and then requests with the byte 0x1e between them. They call the methods of the
   conformance tests and of the headers here, on the fuzzer's own thread. The numbers of handles begin with 1.

   - Each whole request gets one reply: pieces, a line of JSON in valid UTF-8, and exactly the bytes of its buffers.
   - A cut stream never counts as whole.
   - After the page, all its objects are destroyed.

   Link with --wrap=send, so that no reply waits for a reader. */
#define _GNU_SOURCE
#define ZHIT_MESSAGE_MAX ((size_t)270000)
#define ZHIT_LINE_MAX ((size_t)65536)
#include "../../libraries/conformance/drivers/c-methods/sample.h"

#include "../server/frames.h"
#include "shapes.h"

#include "kinds.h"

#define COUNT(array) (sizeof(array) / sizeof *(array))

enum { INPUT_MAX = 4096, SEPARATOR = 0x1e, METHODS_MAX = COUNT(sample_methods) + COUNT(shape_methods) + COUNT(kind_methods) };

/* The bits of the plan. A frame size of 0 means one frame for each request. */
enum { FRAME_SIZE = 0x3f, IS_BROADCAST = 0x40, CUTS_LAST_REQUEST = 0x80 };

static zhitm_service_ service;
static struct bytes output;

ssize_t __wrap_send(int fd, const void *bytes, size_t length, int flags) {
    (void)fd, (void)flags;
    append(&output, bytes, length);
    return (ssize_t)length;
}

/* The other methods exit, wait, run as long as an argument says, or need a page with only one object. */
static bool suits_any_call(const zhit_method *method) {
    void (*const others[])(zhit_call *) = {
        crash, wait_with_progress, wait_with_piece, range, make_many, steps, pattern, pattern_and_fail, thing_vanish,
        echo_rights};
    for (size_t i = 0; i < sizeof others / sizeof *others; i++) {
        if (method->run == others[i]) return false;
    }
    return true;
}

int LLVMFuzzerInitialize(int *count, char ***words) {
    (void)count, (void)words;
    static zhit_method methods[METHODS_MAX];
    zhit_method *next = mempcpy(methods, shape_methods, sizeof shape_methods);
    next = mempcpy(next, kind_methods, sizeof kind_methods);
    for (const zhit_method *method = sample_methods; method->signature; method++) {
        if (suits_any_call(method)) *next++ = *method;
    }
    zhit_methods server = sample_server();
    static zhit_type types[COUNT(shape_types) + COUNT(sample_types)];
    memcpy(mempcpy(types, shape_types, sizeof shape_types), sample_types, sizeof sample_types);
    server.types = types;
    server.records = shape_records;
    server.enums = kind_enums;
    server.bases = kind_bases;
    server.methods = methods;
    CHECK(zhitm_init_service_(&service, &server), "the tables are invalid");
    return 0;
}

/* The first column of the reply must have one cell for each row. */
static void check_columns(const char *value, const char *sizes, const char *bytes) {
    static const char *const keys[] = {"rows", "v", "type", "cells", "values"};
    const char *marker[5], *column[5];
    uint64_t rows, index, size = 0, count = 0;
    zhitm_find_members_(value, keys, marker, 5);
    zhitm_find_members_(zhitm_first_(marker[1]), keys, column, 5);
    CHECK(zhitm_read_natural_(marker[0], &rows), "columns have no number of rows");
    if (zhitm_read_natural_(column[3], &index)) {
        for (const char *item = zhitm_first_(sizes); zhitm_read_natural_(item, &size) && index-- > 0; item = zhitm_next_(item)) bytes += size;
        for (size_t i = 0; i < size; i++) count += column[2][1] == 't' ? !bytes[i] : column[2][1] == 'b' || i % 8 == 7;
    }
    CHECK(rows == count + zhitm_count_items_(column[4]), "a column has another length");
}

/* `at` ends with a further 0 byte. */
static void check_message(char *at, const char *end) {
    static const char *const keys[] = {"piece", "value", "error", "buffers"};
    const char *values[4];
    uint64_t size;
    for (;; at += size) {
        char *line = at;
        CHECK((at = memchr(line, '\n', (size_t)(end - line))), "a reply has no line");
        *at++ = 0;
        CHECK(line + zhitm_valid_length_(line, strlen(line)) + 1 == at, "a line is not UTF-8");
        CHECK(*line == '{' && zhitm_skip_value_(line, ZHIT_DEPTH_MAX) == at - 1, "a line is not JSON");
        zhitm_find_members_(line, keys, values, 4);
        if (!values[0]) break;
        CHECK(zhitm_read_natural_(values[0], &size) && size <= (uint64_t)(end - at), "a piece is incomplete");
    }
    CHECK(!values[1] || !values[2], "a reply has a value and an error");
    uint64_t sum = 0;
    for (const char *item = zhitm_first_(values[3]); item; item = zhitm_next_(item), sum += size) {
        CHECK(zhitm_read_natural_(item, &size), "a buffer has no size");
    }
    CHECK(sum == (uint64_t)(end - at), "the buffers have other sizes");
    if (values[1] && zhitm_skip_word_(values[1], "{\"$\":\"columns\"")) check_columns(values[1], values[3], at);
}

static void check_reply(void) {
    struct bytes message = {0};
    struct frame frame = {0};
    size_t offset = 0;
    while (frame.type != 'E' && next_frame(&output, &offset, &frame)) {
        if (frame.type == 'M' || frame.type == 'R') continue; /* the names of the method and of its error */
        if (frame.type == 'F') {
            CHECK(message.length == 0 && offset == output.length, "an unreadable request has got a reply");
            CHECK(frame.length > 4 && memcmp(frame.payload, "\0\0\0\x41", 4) == 0, "a call has failed without an error in its reply");
            return;
        }
        CHECK(frame.type == 'D' || frame.type == 'E', "a call has failed without an error in its reply");
        append(&message, frame.payload, frame.length);
    }
    CHECK(frame.type == 'E' && offset == output.length, "a request has not got exactly one reply");
    append(&message, "", 1);
    check_message((char *)message.at, (char *)message.at + message.length - 1);
    free(message.at);
}

static void send_request(int fd, const uint8_t *request, size_t length, size_t frame_size, bool is_cut) {
    struct bytes frames = {0};
    for (; frame_size > 0 && length > frame_size; request += frame_size, length -= frame_size) {
        append_head(&frames, 'D', frame_size);
        append(&frames, request, frame_size);
    }
    append_head(&frames, is_cut ? 'D' : 'E', length);
    append(&frames, request, length);
    CHECK(write(fd, frames.at, frames.length) == (ssize_t)frames.length, "cannot send a request");
    if (is_cut) shutdown(fd, SHUT_WR);
    free(frames.at);
}

static void play(int fd, zhit_hit *hit, void *state, const uint8_t *input, const uint8_t *end) {
    uint8_t plan = *input;
    for (const uint8_t *before = input, *behind; before < end; before = behind) {
        const uint8_t *request = before + 1;
        behind = memchr(request, SEPARATOR, (size_t)(end - request));
        behind = behind ? behind : end;
        bool is_cut = behind == end && plan & CUTS_LAST_REQUEST;
        int whole_before = whole_streams;
        output.length = 0;
        send_request(fd, request, (size_t)(behind - request), plan & FRAME_SIZE, is_cut);
        zhit_serve_request_(hit, state, zhit_process_());
        CHECK(!is_cut || whole_streams == whole_before, "a cut stream counts as whole");
        if (!is_cut && !hit->is_broadcast) check_reply();
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *input, size_t length) {
    static zhit_service_ frames_service;
    if (length == 0 || length > INPUT_MAX) return 0;
    int ends[2];
    CHECK(socketpair(AF_UNIX, SOCK_STREAM, 0, ends) == 0, "cannot create a connection");
    zhit_hit *hit = zhit_new_hit_(&frames_service);
    hit->fd = ends[1];
    hit->is_broadcast = input[0] & IS_BROADCAST;
    hit->server.call = hit->is_broadcast ? zhitm_on_broadcast_ : zhitm_on_call_;
    service.last_handle = 0;
    whole_streams = 0;

    void *state = hit->is_broadcast ? &service.context : zhitm_on_open_(&service.context);
    play(ends[0], hit, state, input, input + length);
    if (!hit->is_broadcast) zhitm_on_close_(state);
    CHECK(objects_alive == 0, "an object outlives its page");
    zhit_free_hit_(hit);
    close(ends[0]);
    return 0;
}
