/* Plays one page after another, and prints the microseconds of each. Usage: pages SOCKET MILLISECONDS BYTES CALLS
   If CALLS is 0, it stays on one connection, and prints the microseconds of each call. */
#include "../../libraries/c/zhit.h"

static double microseconds(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec * 1e6 + (double)now.tv_nsec / 1e3;
}

static void fail(const char *reason) {
    fprintf(stderr, "a page has failed: %s\n", reason);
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

int main(int count, char **words) {
    if (count != 5) return 2;
    size_t length = (size_t)atol(words[3]);
    int calls = atoi(words[4]);
    char *request = malloc(length);
    if (!request) fail("out of memory");
    memset(request, 'x', length);
    zhit_client *client = calls ? NULL : open_page(words[1]);
    double end = microseconds() + atof(words[2]) * 1e3;
    do {
        double start = microseconds();
        if (calls) {
            client = open_page(words[1]);
            for (int call = 0; call < calls; call++) ask(client, request, length);
            zhit_close(client);
        } else {
            ask(client, request, length);
        }
        printf("%.2f\n", microseconds() - start);
    } while (microseconds() < end);
    return 0;
}
