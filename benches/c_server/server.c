/* Returns each request, but crashes at "crash" and never returns from "hang". Usage: server [SOCKET]
   A request that begins with a number first uses so many milliseconds of CPU time. */
#include "../../libraries/c/zhit.h"

static double cpu_milliseconds(void) {
    struct timespec now;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (double)now.tv_sec * 1e3 + (double)now.tv_nsec / 1e6;
}

static void work(int milliseconds) {
    if (!milliseconds) return;
    double end = cpu_milliseconds() + milliseconds;
    while (cpu_milliseconds() < end) continue;
}

static void call(void *state, zhit_hit *hit) {
    size_t length;
    const char *request = zhit_read_all(hit, &length);
    (void)state;
    if (!request) return;
    if (strcmp(request, "crash") == 0) abort();
    while (strcmp(request, "hang") == 0) pause();
    work(atoi(request));
    zhit_write(hit, request, length);
}

int main(int count, char **words) {
    zhit_server server = {.size = sizeof server, .call = call};
    return zhit_serve(&server, count > 1 ? words[1] : NULL);
}
