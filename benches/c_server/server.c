/* Returns each request, but crashes at "crash" and never returns from "hang". Usage: server [SOCKET] */
#include "../../libraries/c/zhit.h"

static void call(void *state, zhit_hit *hit) {
    size_t length;
    const char *request = zhit_read_all(hit, &length);
    (void)state;
    if (!request) return;
    if (strcmp(request, "crash") == 0) abort();
    while (strcmp(request, "hang") == 0) pause();
    zhit_write(hit, request, length);
}

int main(int count, char **words) {
    zhit_server server = {.size = sizeof server, .call = call};
    return zhit_serve(&server, count > 1 ? words[1] : NULL);
}
