/* A library with fork hooks, for test_hooks.py. $HOOK selects what they do. With -DSERVER, it also serves. */
#include "zhit.h"

enum {
    TEXT_BYTES = 4096
};

static const char *mode;
static char cache[TEXT_BYTES]; /* a file in the template's directory */
static char facts[3 * TEXT_BYTES];
static char job[TEXT_BYTES];
static int template_pid;
static int kept[4] = {-1, -1, -1, -1};
static int own;
static int fonts[3];
static int has_run;
static sem_t asked;
static sem_t answered;

static int is(const char *name) {
    return strcmp(mode, name) == 0;
}

static void *help(void *unused) {
    while (!sem_wait(&asked)) {
        int file = open(job, O_RDWR);
        snprintf(job, sizeof job, "%s", file < 0 || close(file) ? "denied" : "opened");
        sem_post(&answered);
    }
    return unused;
}

static void before(void) {
    int ends[2];
    if (is("probes") && kept[0] < 0 && !pipe(ends)) {
        kept[0] = ends[1];
        kept[1] = open(cache, O_RDWR);
    }
}

static void in_child(void) {
    if (is("probes")) {
        pthread_t thread;
        pthread_create(&thread, NULL, help, NULL);
        snprintf(facts, sizeof facts, "%d %d %s %s %s", template_pid, getpid(), cache, getenv("HOME"),
                 getenv("TMPDIR"));
        own = open("upload", O_RDWR | O_CREAT, 0600);
        if (!has_run) {
            kept[2] = open(cache, O_RDWR);
            kept[3] = dup(2);
        }
    } else if (is("files")) {
        if (!has_run) {
            dup2(open(cache, O_RDONLY), fonts[1]);
            close(fonts[0]);
        }
        close(3);
    } else if (is("process") && !has_run++ && fork() == 0) {
        pause();
    } else if (is("memory") && mmap(NULL, 1, PROT_WRITE | PROT_READ, MAP_SHARED | MAP_ANONYMOUS, -1, 0) == MAP_FAILED) {
        abort();
    }
    has_run = 1;
}

__attribute__((constructor)) static void load(void) {
    mode = getenv("HOOK");
    template_pid = getpid();
    snprintf(cache, sizeof cache, "%s/cache", getenv("HOME"));
    FILE *file = fopen(cache, "w");
    fputs("abc", file);
    fclose(file);
    for (int i = 0; i < 3; i++) {
        fonts[i] = fcntl(open(cache, O_RDONLY), F_DUPFD, 100);
        lseek(fonts[i], 1, SEEK_SET);
    }
    sem_init(&asked, 0, 0);
    sem_init(&answered, 0, 0);
    pthread_atfork(before, NULL, in_child);
}

const char *answer(const char *request) {
    memset(job, 0, sizeof job);
    if (strcmp(request, "facts") == 0) {
        return facts;
    }
    if (strcmp(request, "write") == 0) {
        for (int i = 0; i < 5; i++) {
            job[i] = write(i < 4 ? kept[i] : own, "\n", 1) == 1 ? 'y' : 'n';
        }
    } else if (strcmp(request, "read") == 0) {
        for (int i = 0; i < 3; i++) {
            if (read(fonts[i], &job[i], 1) != 1) {
                job[i] = '-';
            }
        }
    } else {
        snprintf(job, sizeof job, "%s", request);
        sem_post(&asked);
        sem_wait(&answered);
    }
    return job;
}

#ifdef SERVER
static void call(void *state, zhit_hit *hit) {
    const char *reply = answer(zhit_read_all(hit, NULL));
    (void)state;
    zhit_write(hit, reply, strlen(reply));
}

int main(void) {
    zhit_server server = {.size = sizeof server, .call = call};
    return zhit_serve(&server, NULL);
}
#endif
