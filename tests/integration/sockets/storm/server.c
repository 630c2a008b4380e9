/* The storm's server in C, to which workers lend connections. request.rs describes the requests, and verdict.rs the notes.
   Arguments: the directory for the notes, and how to cheat (cheats.rs). */
#include "../../../../libraries/c/zhit.h"

#include <signal.h>
#include <sys/mman.h>
#include <sys/random.h>

enum { PERIOD = 251, PIECE = PERIOD * 256, REQUEST_MAX = 1 << 20, CHECKSUM_DIGITS = 8, FAILED = 65, CANCELLED = 75 };

typedef struct state {
    unsigned long id;
    char request[REQUEST_MAX + 1];
} state;

static unsigned char pattern[PIECE + PERIOD];
static const char *room, *cheat;

static void *begin(void *context) {
    state *new = malloc(sizeof *new);
    (void)context;
    if (chdir(room)) abort(); /* In a sandbox, the copy of a template begins in its private directory. */
    if (!new || getrandom(&new->id, sizeof new->id, 0) < 0) abort();
    return new;
}

static unsigned adler32(const char *bytes, size_t length) {
    unsigned low = 1, high = 0;
    for (size_t i = 0; i < length; i++) {
        low = (low + (unsigned char)bytes[i]) % 65521;
        high = (high + low) % 65521;
    }
    return high << 16 | low;
}

static void append(const char *path, const char *text) {
    int file = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (file < 0 || write(file, text, strlen(text)) < 0) perror(path);
    close(file);
}

/* Returns the length of the request, or -1 if it must not run. */
static ssize_t read_request(zhit_hit *hit, char *request) {
    ssize_t length = 0, count;
    while ((count = zhit_read(hit, request + length, (size_t)(REQUEST_MAX - length))) > 0) {
        length += count;
        if (!strcmp(cheat, "cut")) append("reading", "\n");
    }
    request[length] = 0;
    return count < 0 && strcmp(cheat, "cut") ? -1 : length;
}

static void call(void *any, zhit_hit *hit) {
    state *own = any;
    char name[32] = "?", note[128], mode = 0;
    unsigned checksum = 0;
    long wanted = 0;
    ssize_t length = read_request(hit, own->request);
    if (length < 0) return;
    int is_intact = sscanf(own->request, "%8x %31s %c %ld", &checksum, name, &mode, &wanted) == 4 && length > CHECKSUM_DIGITS &&
                    checksum == adler32(own->request + CHECKSUM_DIGITS, (size_t)length - CHECKSUM_DIGITS);
    snprintf(note, sizeof note, "%d %lx %s %s %s\n", getpid(), own->id, hit->slot ? "lent" : "passed", is_intact ? "intact" : "damaged", name);
    append("notes", note);
    if (!strcmp(cheat, "twice")) append("notes", note);
    if (!is_intact) return;
    if (mode == 'z') {
        shutdown(hit->fd, SHUT_RDWR);
        return;
    }
    zhit_write(hit, own->request, strcspn(own->request, "\n") + 1);
    for (const unsigned char *piece = pattern + (checksum + !strcmp(cheat, "wrong")) % PERIOD; wanted > 0; wanted -= PIECE) {
        zhit_write(hit, piece, (size_t)(wanted < PIECE ? wanted : PIECE));
        poll(0, 0, 1);
    }
    if (mode == 'f') zhit_fail(hit, FAILED, name);
    if (mode == 'h')
        while (access(name, F_OK)) poll(0, 0, 2);
    if (mode == 'c') {
        zhit_progress(hit, 1, 2, "waits for the cancel");
        while (!zhit_cancelled(hit)) poll(0, 0, 2);
        zhit_fail(hit, CANCELLED, name);
    }
}

/* Exceeds --kill-memory, while the requests go on. */
static void explode(int number) {
    static int has_exploded;
    (void)number;
    if (!has_exploded++) mmap(0, 128 << 20, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
}

/* Exceeds --max-memory, and stays below --kill-memory. */
static void leak(int number) {
    static int has_leaked;
    (void)number;
    if (!has_leaked++) mmap(0, 48 << 20, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
}

int main(int count, char **words) {
    zhit_server server = {.size = sizeof server, .open = begin, .call = call, .close = free};
    char pid[16];
    if (count != 3 || chdir(words[1])) return 2;
    room = words[1];
    cheat = words[2];
    signal(SIGUSR1, leak);
    signal(SIGUSR2, explode);
    snprintf(pid, sizeof pid, "%d\n", getpid());
    append("loaded", pid);
    for (size_t i = 0; i < sizeof pattern; i++) pattern[i] = (unsigned char)(i % PERIOD);
    return zhit_serve(&server, 0);
}
