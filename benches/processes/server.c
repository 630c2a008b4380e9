/* The server of run.py. It returns each request, but never returns from the request "hang". Usage: server [setup] */
#include "../../libraries/c/zhit.h"

static int setup(void *context, void **thread_context) {
    *thread_context = context;
    return 0;
}

static void call(void *state, zhit_hit *hit) {
    size_t length;
    const char *request = zhit_read_all(hit, &length);
    (void)state;
    while (request && strcmp(request, "hang") == 0) pause();
    if (request) zhit_write(hit, request, length);
}

int main(int count, char **words) {
    zhit_server server = {.size = sizeof server, .call = call};
    if (count > 1 && strcmp(words[1], "setup") == 0) server.setup = setup;
    return zhit_serve(&server, NULL);
}
