/* A server that logs each step of its life. Arguments choose its functions, and a request is the name of a command.
   Usage: lasting [setup] [teardown] [fail] [handle] [late] [ignore] [crash] [tcp://HOST:PORT] */
#include "zhit.h"

#include <signal.h>

enum {
    DEPTH = 12000
}; /* frames of 1 KB: more than the usual 8 MB */

static char **arguments;
static int threads;
static __thread int own_number; /* 0: `setup` has not run on this thread */
static __thread int is_main;

static int has(const char *word) {
    for (char **argument = arguments; *argument; argument++) {
        if (strcmp(*argument, word) == 0) {
            return 1;
        }
    }
    return 0;
}

static void note(const char *event) {
    fprintf(stderr, "<%s %d>\n", event, own_number);
    fflush(stderr);
}

/** Waits as long as a file exists. */
static void wait_at(const char *gate) {
    for (FILE *file; (file = fopen(gate, "r"));) {
        fclose(file);
#ifdef _WIN32
        Sleep(1);
#else
        poll(NULL, 0, 1);
#endif
    }
}

#ifdef _WIN32
/** A library's slow cleanup at the end of a thread. */
static void WINAPI at_thread_end(void *value) {
    (void)value;
    Sleep(200);
    fputs("<ended>\n", stderr);
    fflush(stderr);
}
#endif

static void do_nothing(int number) {
    (void)number;
}

static int setup(void *context, void **thread_context) {
    (void)context;
    own_number = __atomic_add_fetch(&threads, 1, __ATOMIC_SEQ_CST);
    note("setup");
#ifdef _WIN32
    FlsSetValue(FlsAlloc(at_thread_end), &threads);
#endif
    if (own_number == 2) {
        if (has("late")) {
            signal(SIGTERM, do_nothing);
        }
        wait_at("setup-gate");
    }
    *thread_context = &own_number;
    return own_number == 2 && has("fail") ? 7 : 0;
}

static void teardown(void *thread_context) {
    note(thread_context == (has("setup") ? &own_number : NULL) ? "teardown" : "wrong thread");
}

static void close_hit(void *state) {
    (void)state;
    note("close");
}

static void at_exit(void) {
    note("exit");
}

static int descend(int depth) {
    volatile char frame[1024];
    frame[0] = 1;
    return depth ? descend(depth - 1) + frame[0] : 0;
}

#ifndef _WIN32
/** Returns the status of a child: a copy that gets SIGTERM, or another instance of this program. */
static int run_child(int executes) {
    int status = 0;
    pid_t child = fork();
    if (child == 0) {
        _exit(executes ? execl("/proc/self/exe", "child", (char *)NULL) : raise(SIGTERM));
    }
    waitpid(child, &status, 0);
    return status;
}
#endif

static void call(void *state, zhit_hit *hit) {
    const char *request = zhit_read_all(hit, NULL);
    char reply[64];
    if (!request) {
        return;
    }
    snprintf(reply, sizeof reply, "%d%s", state ? *(int *)state : own_number, is_main ? " main" : "");
    if (state && state != &own_number) {
        zhit_fail(hit, 1, "this is the state of another thread");
    } else if (strcmp(request, "wait") == 0) {
        note("wait");
        wait_at("call-gate");
    } else if (strcmp(request, "crash") == 0) {
        printf("last words\n");
        _Exit(3);
    } else if (strcmp(request, "descend") == 0) {
        snprintf(reply, sizeof reply, "%d", descend(DEPTH));
#ifndef _WIN32
    } else if (strcmp(request, "fork") == 0 || strcmp(request, "exec") == 0) {
        snprintf(reply, sizeof reply, "%d", run_child(*request == 'e'));
    } else if (strcmp(request, "lent") == 0) {
        snprintf(reply, sizeof reply, "%d", hit->slots != NULL);
    } else if (strcmp(request, "stop") == 0) {
        raise(SIGTERM);
#else
    } else if (strcmp(request, "stop") == 0) {
        raise(SIGINT);
#endif
    }
    zhit_write(hit, reply, strlen(reply));
}

int main(int count, char **words) {
    arguments = words;
    is_main = 1;
    printf("first words\n");
    if (has("crash")) {
        _Exit(3);
    }
    if (has("handle") || has("ignore")) {
        signal(SIGTERM, has("handle") ? do_nothing : SIG_IGN);
    }
    atexit(at_exit);
    zhit_server server = {.size = sizeof server, .call = call, .close = close_hit, .broadcast = call};
    server.setup = has("setup") ? setup : NULL;
    server.teardown = has("teardown") ? teardown : NULL;
    return zhit_serve(&server, strstr(words[count - 1], "://") ? words[count - 1] : NULL);
}
