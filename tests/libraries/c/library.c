/* The server of test_server.py: a library that forks, handles signals, and sends for ever. */
#include "zhit.h"

#include <signal.h>
#include <sys/time.h>

static void do_nothing(int number) {
    (void)number;
}

static void call(void *state, zhit_hit *hit) {
    static const char piece[4096];
    size_t length;
    const char *request = zhit_read_all(hit, &length);
    (void)state;
    if (!request) {
        return;
    }
    if (strcmp(request, "download") == 0) {
        while (zhit_write(hit, piece, sizeof piece) == 0) {
        }
        return;
    }
    zhit_write(hit, request, length);
    int child_exits = strcmp(request, "child exits") == 0;
    if (child_exits || strcmp(request, "child returns") == 0) {
        pid_t child = fork();
        if (child == 0 && child_exits) {
            exit(0);
        }
        while (child > 0 && waitpid(child, NULL, 0) < 0 && errno == EINTR) {
        }
    }
}

/** Only the threads of Hits get the signals. */
static void *allow_signals(void *context) {
    sigset_t none;
    sigemptyset(&none);
    pthread_sigmask(SIG_SETMASK, &none, NULL);
    return context;
}

int main(void) {
    struct sigaction interrupt = {.sa_handler = do_nothing}; /* without SA_RESTART */
    struct itimerval often = {{0, 1000}, {0, 1000}};
    sigset_t alarms;
    sigemptyset(&alarms);
    sigaddset(&alarms, SIGALRM);
    pthread_sigmask(SIG_BLOCK, &alarms, NULL);
    sigaction(SIGALRM, &interrupt, NULL);
    setitimer(ITIMER_REAL, &often, NULL);
    signal(SIGPIPE, SIG_DFL);
    zhit_server server = {.size = sizeof server, .open = allow_signals, .call = call};
    return zhit_serve(&server, NULL);
}
