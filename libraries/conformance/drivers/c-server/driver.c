/*
 * The driver for the server of zhit.h (libraries/conformance/README.md). It also compiles for Windows.
 * An optional argument is the address at which it listens.
 */
#include "zhit.h"

#include "../c/body.h"

#define PIECE 50000

static long echoes;
static long open_hits;

static void *open_hit(void *context) {
    (void)context;
    __atomic_add_fetch(&open_hits, 1, __ATOMIC_SEQ_CST);
    return calloc(1, sizeof(long));
}

static void close_hit(void *state) {
    __atomic_sub_fetch(&open_hits, 1, __ATOMIC_SEQ_CST);
    free(state);
}

static void say(zhit_hit *hit, const char *text) {
    zhit_write(hit, text, strlen(text));
}

static void mirror(zhit_hit *hit) {
    char piece[PIECE];
    ssize_t count;
    while ((count = zhit_read(hit, piece, sizeof piece)) > 0) {
        zhit_write(hit, piece, (size_t)count);
    }
}

static void reply_with_sum(zhit_hit *hit) {
    char piece[PIECE];
    body_sum sum = EMPTY_SUM;
    ssize_t count;
    while ((count = zhit_read(hit, piece, sizeof piece)) > 0) {
        add_to_sum(&sum, piece, (size_t)count);
    }
    if (count == 0) {
        snprintf(piece, sizeof piece, "%llu %lu", sum.length, (unsigned long)sum.adler);
        say(hit, piece);
    }
}

static void reply_with_pattern(zhit_hit *hit, size_t length) {
    char piece[PIECE];
    for (size_t start = 0; start < length; start += PIECE) {
        size_t count = length - start < PIECE ? length - start : PIECE;
        write_pattern(piece, start, count);
        if (zhit_write(hit, piece, count) < 0) {
            return;
        }
    }
}

static void fail(zhit_hit *hit, const char *rest) {
    char *text;
    uint32_t code = (uint32_t)strtoul(rest, &text, 10);
    say(hit, "partial");
    zhit_fail(hit, code, *text ? text + 1 : text);
}

static void wait_for_cancel(zhit_hit *hit) {
    zhit_progress(hit, 0, 0, "waiting");
    while (!zhit_cancelled(hit)) {
#ifdef _WIN32
        Sleep(2);
#else
        poll(NULL, 0, 2);
#endif
    }
    zhit_fail(hit, 125, "cancelled");
}

/** Runs the commands that need their whole request. */
static void run(long *count, zhit_hit *hit, char command) {
    char text[64];
    size_t length;
    const char *rest = zhit_read_all(hit, &length);
    if (!rest) {
        return;
    }
    switch (command) {
    case 'e':
        __atomic_add_fetch(&echoes, 1, __ATOMIC_SEQ_CST);
        zhit_write(hit, rest, length);
        break;
    case 'f':
        fail(hit, rest);
        break;
    case 'g':
        reply_with_pattern(hit, (size_t)strtoull(rest, NULL, 10));
        break;
    case 'p':
        say(hit, "a");
        zhit_progress(hit, 1, 2, "half");
        say(hit, "b");
        break;
    case 'w':
        wait_for_cancel(hit);
        break;
    case 'n':
        snprintf(text, sizeof text, "%ld", ++*count);
        say(hit, text);
        break;
    case 'c':
        snprintf(text, sizeof text, "%ld %ld", __atomic_load_n(&echoes, __ATOMIC_SEQ_CST),
                 __atomic_load_n(&open_hits, __ATOMIC_SEQ_CST));
        say(hit, text);
        break;
    default:
        zhit_fail(hit, 2, "unknown command");
    }
}

static void call(void *state, zhit_hit *hit) {
    char command;
    if (zhit_read(hit, &command, 1) <= 0) {
        return;
    }
    if (command == 'a') {
        say(hit, "early");
    } else if (command == 'm') {
        mirror(hit);
    } else if (command == 's') {
        reply_with_sum(hit);
    } else {
        run(state, hit, command);
    }
}

int main(int count, char **words) {
    zhit_server server = {.size = sizeof server, .open = open_hit, .call = call, .close = close_hit};
    return zhit_serve(&server, count > 1 ? words[1] : NULL);
}
