/* A server for tests. The first byte of a request selects what it does. */
#include "../../../libraries/c/zhit.h"

#include <signal.h>
#include <sys/syscall.h>

static int open_now, open_most;
static long loader;
static char piece[65536];
void *leaked;

#ifdef recv /* a test gives this function another name: then the server dies as soon as it reads new bytes of a client's own connection */
ssize_t recv(int fd, void *bytes, size_t size, int flags) {
#ifdef IS_EMPTY /* as if another process had read the first request */
    if (flags == MSG_DONTWAIT) return 0;
#endif
    return flags == MSG_DONTWAIT ? read(fd, bytes, size) : kill(getpid(), SIGKILL);
}
#endif

/* A debugger stops here. */
__attribute__((noinline)) long own_pid(void) { return getpid(); }

static void *begin(void *context) {
    char gate[256];
    snprintf(gate, sizeof gate, "%s/closed", getenv("ROOM"));
    while (!access(gate, F_OK)) poll(0, 0, 1); /* the library starts only without this file */
    int now = __sync_add_and_fetch(&open_now, 1);
    for (int most = 0; now > most && !__sync_bool_compare_and_swap(&open_most, most, now);) most = __sync_add_and_fetch(&open_most, 0);
    (void)context;
    return calloc(1, sizeof(long));
}

static void end(void *requests) {
    if (*(long *)requests == -1) abort();
    while (*(long *)requests == -2) pause();
    __sync_sub_and_fetch(&open_now, 1);
    free(requests);
}

static void say(zhit_hit *hit, const char *format, long one, long other) {
    char text[128];
    zhit_write(hit, text, (size_t)snprintf(text, sizeof text, format, one, other));
}

static void ask_all(zhit_hit *hit, const char *request) {
    char *report = zhit_broadcast(hit, request, 0);
    if (report) zhit_write(hit, report, strlen(report));
    free(report);
}

/* Notes that a request has run: writes this process and the first line of the request into a file. Returns that line with as many dots as
   it begins with. */
static void note(zhit_hit *hit, const char *request) {
    char path[256], line[256];
    int length = (int)strcspn(request, "\n") + 1, skipped = 0;
    snprintf(path, sizeof path, "%s/notes", getenv("ROOM"));
    snprintf(line, sizeof line, "%ld %n%.*s", (long)getpid(), &skipped, length, request);
    int file = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (file < 0 || write(file, line, strlen(line)) < 0) perror(path);
    close(file);
    zhit_write(hit, line + skipped, (size_t)length);
    for (long left = atol(request), size = 0; left > 0; left -= size) {
        size = left < (long)sizeof piece ? left : (long)sizeof piece;
        zhit_write(hit, piece, (size_t)size);
        poll(0, 0, 1);
    }
}

static void call(void *state, zhit_hit *hit) {
    long requests = ++*(long *)state;
    size_t length;
    char what = 0;
    ssize_t count = zhit_read(hit, &what, 1);
    if (getenv("BROKEN")) _exit(4); /* a release that serves no page */
    if (what == 'q') { /* reply before the request is read */
        zhit_write(hit, "early", 5);
        return;
    }
    if (what == 'g') { /* read no more until the file `go` exists */
        char go[256];
        snprintf(go, sizeof go, "%s/go", getenv("ROOM"));
        while (access(go, F_OK)) poll(0, 0, 1);
    }
    if (what == 'e') { /* return each piece of the request at once */
        char echo[65536];
        for (echo[0] = what; count > 0; count = zhit_read(hit, echo, sizeof echo)) zhit_write(hit, echo, (size_t)count);
        return;
    }
    const char *rest = zhit_read_all(hit, &length);
    if (!rest) return;
    switch (what) {
    case 't': /* return the thread, and the number of requests of this Hit so far */
        say(hit, "thread %ld request %ld", syscall(SYS_gettid), requests);
        break;
    case 'b': /* return this many bytes */
        for (long left = atol(rest); left > 0; left -= (long)sizeof piece)
            zhit_write(hit, piece, left < (long)sizeof piece ? (size_t)left : sizeof piece);
        break;
    case 'r': note(hit, rest); break;
    case 'd': /* reply in two frames */
        zhit_write(hit, "par", 3);
        zhit_progress(hit, 1, 2, "half");
        zhit_write(hit, "ts", 2);
        break;
    case 's': /* go on with the reply for ever */
        for (;; poll(0, 0, 1)) zhit_progress(hit, 1, 2, "half");
    case 'f':
        zhit_write(hit, "void", 4);
        zhit_fail(hit, 70000, "as you asked");
        break;
    case 'F': { /* fail with this code, and a text of this length */
        char *after = 0, text[10000] = {0};
        uint32_t code = (uint32_t)strtoul(rest, &after, 10);
        memset(text, 'x', strtoul(after, 0, 10) % sizeof text);
        zhit_fail(hit, code, text);
        break;
    }
    case 'p': zhit_progress(hit, 3, 10, "half"); /* fall through */
    case 'c': /* reply only after the request is cancelled */
        while (!zhit_cancelled(hit)) poll(0, 0, 1);
        zhit_fail(hit, 1, "cancelled");
        break;
    case 'a': /* ask a hundred times whether the client still waits, and then reply */
        for (int asked = 0; asked < 100; asked++)
            if (zhit_cancelled(hit)) return;
        say(hit, "not cancelled", 0, 0);
        break;
    case 'm': say(hit, "%ld", __sync_add_and_fetch(&open_most, 0), 0); break; /* return the highest number of open connections so far */
    case 'L': { /* return the inode of the connection to the worker */
        struct stat line;
        if (hit->slot && !fstat(hit->line, &line)) say(hit, "%ld", (long)line.st_ino, 0);
        break;
    }
    case 'P': say(hit, "%ld", loader, 0); break; /* return the process that has begun main() */
    case 'V': say(hit, "%ld", syscall(444, NULL, 0L, 1L), 0); break; /* return the kernel's version of Landlock, or -1 */
    case 'o': { /* open this file, and return the error number */
        int file = open(rest, O_RDONLY | O_CLOEXEC);
        say(hit, "%ld", file < 0 ? errno : close(file), 0);
        break;
    }
    case 'R': say(hit, "%ld", zhit_retire(hit), 0); break;
    case 'i': say(hit, "%ld", own_pid(), 0); break;
    case 'N': say(hit, "process %ld with %ld", atol(getenv("ZHIT_PROCESS")), atol(getenv("ZHIT_SLOTS"))); break;
    case 'M': /* leak this many MiB */
        leaked = memset(malloc((size_t)atol(rest) << 20), 1, (size_t)atol(rest) << 20);
        break;
    case 'h':
        fprintf(stderr, "hangs\n");
        while (1) pause();
    case 'l': fprintf(stderr, "line %s\n", rest); break;
    case 'A': ask_all(hit, rest); break;
    case 'C': /* return the exit code of a broadcast in a program that ignores its children */
        signal(SIGCHLD, SIG_IGN);
        int code;
        free(zhit_broadcast(hit, rest, &code));
        say(hit, "%ld", code, 0);
        break;
    case 'K': *(long *)state = -1; break; /* crash at the end of the Hit */
    case 'H': *(long *)state = -2; break; /* hang at the end of the Hit */
    case 'x': _exit(3);
    case 'k': abort();
    case 'n': /* return what the memory for the worker says about earlier requests */
        if (hit->slot) say(hit, "%ld requests, %ld failed", (long)hit->slot->finished, (long)hit->slot->failed);
        break;
    case 'w': /* write nonsense into that memory, and go on until this file exists */
        memset(hit->slot, 0xff, sizeof *hit->slot);
        while (*rest && access(rest, F_OK)) poll(0, 0, 1);
        break;
    case 'z': shutdown(hit->fd, SHUT_RDWR); break; /* close the connection without a reply */
    default: say(hit, "%ld bytes", (long)length + count, 0);
    }
}

static void do_nothing(int number) { (void)number; }

static void answer_broadcast(void *context, zhit_hit *hit) {
    long requests = 0;
    (void)context;
    call(&requests, hit);
}

/* Serves one connection at a time, on the main thread. */
static void serve_alone(const zhit_server *server) {
    sem_t accepted;
    sem_init(&accepted, 0, 0);
    while (1) {
        zhit_hit *hit = (zhit_hit *)calloc(1, sizeof *hit);
        hit->server = *server;
        hit->listener = 3;
        hit->accepted = &accepted;
        hit->out_size = ZHIT_PIECE_;
        hit->offered = -1;
        zhit_thread_(hit);
    }
}

int main(int count, char **words) {
    zhit_server server = {.size = sizeof server, .open = begin, .call = call, .close = end, .broadcast = answer_broadcast};
    const char *lock = getenv("LOCK"); /* a file that only one server can use at a time */
    if (lock && lockf(open(lock, O_RDWR | O_CREAT | O_CLOEXEC, 0600), F_TLOCK, 0)) return 9;
    struct sigaction interrupt = {.sa_handler = do_nothing}; /* without SA_RESTART */
    sigaction(SIGUSR1, &interrupt, 0);
    loader = getpid();
    memset(piece, '.', sizeof piece);
    if (count > 1) unlink(words[1]);
    fprintf(stderr, "server up\n");
    if (getenv("ALONE")) serve_alone(&server);
    return zhit_serve(&server, words[1]);
}
