/* The functions that pages.c and ../full/pages.c share. */
#include "../../libraries/c/zhit.h"

static double microseconds(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec * 1e6 + (double)now.tv_nsec / 1e3;
}

static void fail(const char *reason) {
    fprintf(stderr, "a web request failed: %s\n", reason);
    exit(1);
}

static zhit_client *open_page(const char *path) {
    zhit_error error;
    zhit_client *client = zhit_open(path, NULL, &error);
    if (!client) fail(error.text);
    return client;
}

static void ask(zhit_client *client, const char *request, size_t length) {
    zhit_answer answer = zhit_ask(client, request, length);
    if (answer.outcome != ZHIT_ANSWERED) fail(answer.text);
    if (answer.length != length) fail("the reply has the wrong length");
}
