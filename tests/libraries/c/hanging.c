/* A server whose calls can hang: hanging ADDRESS MILLISECONDS [lasting | old]. The first byte of a request says what to
 * do. */
#include "zhit.h"

#include <stddef.h>

#define SLOW_MS 700 /* longer than the exit_after_lost_ms of the tests */

static void hang(void) {
    for (;;) {
        zhit_pause_(SLOW_MS);
    }
}

static void *begin(void *context) {
    (void)context;
    return calloc(1, sizeof(char));
}

/** Reads a request, of which it has the first byte, and replies with the sum of its other bytes. */
static void add(zhit_hit *hit) {
    size_t length = 0;
    const unsigned char *rest = (const unsigned char *)zhit_read_all(hit, &length);
    unsigned long sum = 0;
    for (size_t i = 0; rest && i < length; i++) {
        sum += rest[i];
    }
    char reply[32];
    zhit_write(hit, reply, (size_t)snprintf(reply, sizeof reply, "%lu", sum));
}

static void call(void *command, zhit_hit *hit) {
    zhit_read(hit, command, 1);
    switch (*(char *)command) {
    case 'h':
        zhit_progress(hit, 0, 0, "the call hangs");
        hang();
        break;
    case 's':
        zhit_pause_(SLOW_MS);
        add(hit);
        break;
    default:
        add(hit);
    }
}

static void end(void *command) {
    if (*(char *)command == 'c') {
        hang();
    }
    free(command);
}

static void teardown(void *context) {
    (void)context;
}

static void at_exit(void) {
    fputs("the exit handler runs\n", stderr);
}

int main(int count, char **words) {
    const char *kind = count > 3 ? words[3] : "";
    zhit_server server = {.size = sizeof server, .open = begin, .call = call, .close = end};
    server.exit_after_lost_ms = atoi(words[2]);
    if (strcmp(kind, "lasting") == 0) {
        server.teardown = teardown;
    }
    if (strcmp(kind, "old") == 0) {
        server.size = offsetof(zhit_server, exit_after_lost_ms);
    }
    atexit(at_exit);
    return zhit_serve(&server, words[1]);
}
