/* A server that loads something before it serves: twin DATA [journal | seed]. twin.py has it in Python. */
#include "zhit.h"

static long template_pid;
static long setup_pid;
static int data;
static FILE *journal;

#ifdef NO_SECOND_SANDBOX /* the probes must succeed without it */
long syscall(long number, ...) {
    (void)number;
    return 0;
}
#endif

static void note(const char *event) {
    if (journal) {
        fprintf(journal, "%s %ld\n", event, (long)getpid());
    }
}

static void end_template(void) {
    note("template-exit");
}

static void end_copy(void) {
    note("exit");
}

static int setup(void *context, void **thread_context) {
    (void)context;
    (void)thread_context;
    setup_pid = getpid();
    note("setup");
    return atexit(end_copy);
}

static void teardown(void *context) {
    (void)context;
    note("teardown");
}

static void crash_in_library(void) {
    abort();
}

static const char *probe(const char *path, int flags) {
    int file = open(path, flags, 0600);
    return file < 0 || close(file) ? "denied" : "opened";
}

static void call(void *state, zhit_hit *hit) {
    char reply[4096] = "";
    const char *request = zhit_read_all(hit, NULL);
    (void)state;
    if (!request) {
        return;
    }
    if (strcmp(request, "pids") == 0) {
        snprintf(reply, sizeof reply, "%ld %ld %ld", template_pid, setup_pid, (long)getpid());
    } else if (strcmp(request, "read") == 0 && read(data, reply, 4) != 4) {
        zhit_fail(hit, 1, "the file has ended");
    } else if (strcmp(request, "random") == 0) {
        snprintf(reply, sizeof reply, "%d", rand()); /* NOLINT(cert-msc30-c,cert-msc50-cpp) */
    } else if (strcmp(request, "crash") == 0) {
        crash_in_library();
    } else if (strcmp(request, "exit") == 0) {
        exit(7);
    } else if (strcmp(request, "tmp") == 0) {
        snprintf(reply, sizeof reply, "%s", getenv("TMPDIR"));
    } else if (strncmp(request, "open ", 5) == 0) {
        snprintf(reply, sizeof reply, "%s", probe(request + 5, O_RDONLY));
    } else if (strncmp(request, "create ", 7) == 0) {
        snprintf(reply, sizeof reply, "%s", probe(request + 7, O_WRONLY | O_CREAT));
    }
    zhit_write(hit, reply, strlen(reply));
}

int main(int count, char **words) {
    zhit_server server = {.size = sizeof server, .call = call, .setup = setup, .teardown = teardown};
    template_pid = getpid();
    data = open(words[1], O_RDONLY);
    if (count > 2 && strcmp(words[2], "journal") == 0) {
        journal = fopen("journal", "a");
    } else if (count > 2) {
        srand((unsigned)getpid());
    }
    if (lseek(data, 4, SEEK_SET) != 4 || atexit(end_template)) {
        return 2;
    }
    note("load");
    return zhit_serve(&server, NULL);
}
