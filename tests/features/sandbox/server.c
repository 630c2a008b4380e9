/* A server that misbehaves on request. With the argument "peek", it looks at its first request and exits without
 * reading it. */
#define _GNU_SOURCE // NOLINT: glibc asks for this name
#include "zhit.h"

#include <sys/prctl.h>
#include <sys/ptrace.h>

static void crash_in_library(void) {
    abort();
}

static void hang_in_library(void) {
    for (;;) {
        pause();
    }
}

/** Starts a child that attaches to this thread like a debugger, and holds it. */
static void hold_itself(void) {
    pid_t thread = gettid();
    prctl(PR_SET_PTRACER, PR_SET_PTRACER_ANY);
    if (fork() == 0 && ptrace(PTRACE_ATTACH, thread, NULL, NULL) != 0) {
        abort();
    }
    hang_in_library();
}

/** Replies with the process at the other end of each socket that this server has. */
static void list_peers(zhit_hit *hit) {
    for (int fd = 0; fd < FD_SETSIZE; fd++) {
        struct ucred peer;
        socklen_t size = sizeof peer;
        if (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &size) == 0) {
            char line[BUFSIZ];
            zhit_write(hit, line, (size_t)snprintf(line, sizeof line, "%d\n", peer.pid));
        }
    }
}

static void call(void *state, zhit_hit *hit) {
    (void)state;
    const char *request = zhit_read_all(hit, NULL);
    if (strncmp(request, "crash ", strlen("crash ")) == 0 && chdir(request + strlen("crash ")) == 0) {
        crash_in_library();
    } else if (strcmp(request, "hang") == 0) {
        hang_in_library();
    } else if (strcmp(request, "hold") == 0) {
        hold_itself();
    } else if (strcmp(request, "peers") == 0) {
        list_peers(hit);
    } else {
        char output[BUFSIZ];
        FILE *shell = popen(request, "r"); // NOLINT(cert-env33-c): the test sends the commands
        zhit_write(hit, output, fread(output, 1, sizeof output, shell));
        if (pclose(shell) != 0) {
            zhit_fail(hit, 1, "the command has failed");
        }
    }
}

int main(int count, char **words) {
    while (count > 1 && strcmp(words[1], "peek") == 0) {
        char first = 0;
        int connection = accept(3, NULL, NULL);
        if (recv(connection, &first, 1, MSG_PEEK) == 1) {
            fputs("peeked\n", stderr);
            _exit(1);
        }
        close(connection);
    }
    zhit_server server = {.size = sizeof server, .call = call};
    return zhit_serve(&server, NULL);
}
