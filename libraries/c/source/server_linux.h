/* How a server on Linux gets its connections, and how it starts a broadcast. */

static inline void zhit_retry_later_(const char *what) {
    perror(what);
    poll(NULL, 0, ZHIT_RETRY_AFTER_);
}

/**
 * The first request stays in the socket until `open` has returned. If the server dies before, the worker then knows
 * that nothing ran. But options with an offer must be read in one call, because only then the kernel stops behind the
 * offer.
 */
static inline void zhit_find_options_(zhit_hit *hit) {
    ssize_t count;
    do {
        count = recvfrom(hit->fd, hit->in, 256, MSG_PEEK, NULL, NULL);
    } while (count < 0 && errno == EINTR);
    size_t size = count >= ZHIT_HEAD_ && hit->in[0] == 'H' ? ZHIT_HEAD_ + (size_t)zhit_get_number_(hit->in + 1, 4) : 0;
    if (size > 0 && size < (size_t)count && hit->in[size] != 'L') {
        hit->options_left = size;
    }
}

/** Waits for the next connection, and serves it. */
static inline void *zhit_thread_(void *argument) {
    zhit_hit *hit = (zhit_hit *)argument;
    while ((hit->fd = accept(hit->listener, NULL, NULL)) < 0) {
        if (errno != EINTR) {
            zhit_retry_later_("cannot accept a connection");
        }
    }
    sem_post(hit->accepted);
    fcntl(hit->fd, F_SETFD, FD_CLOEXEC);
    if (hit->is_tcp) {
        zhit_tune_tcp_(hit->fd);
    }
    zhit_find_options_(hit);
    zhit_serve_hit_(hit);
    return NULL;
}

/** Returns the process ID of the debugger that has started this process, or 0. */
static inline long zhit_tracer_(void) {
    long tracer = 0;
    FILE *status = fopen("/proc/self/status", "r");
    if (!status) {
        return 0;
    }
    char line[128];
    while (!tracer && fgets(line, sizeof line, status)) {
        if (strncmp(line, "TracerPid:", 10) == 0) {
            tracer = atol(line + 10);
        }
    }
    fclose(status);
    return tracer;
}

/** Returns the socket from `zhit worker --server`. On failure, it prints the reason and returns -1. */
static inline int zhit_inherited_socket_(void) {
    const char *text = getenv("LISTEN_PID");
    long pid = text ? atol(text) : 0;
    if (pid <= 0 || (pid != zhit_process_() && pid != zhit_tracer_())) {
        fputs("cannot serve: there is no socket from zhit; start this program with: zhit worker --server -- PROGRAM; "
              "a script must start it with exec\n",
              stderr);
        return -1;
    }
    /* stdin is the same socket, and child processes would inherit it. */
    if (!freopen("/dev/null", "r", stdin)) {
        perror("/dev/null");
    }
    fcntl(3, F_SETFD, FD_CLOEXEC);
    return 3;
}

static inline int zhit_serve(const zhit_server *server, const char *address) {
    if (!zhit_is_valid_server_(server)) {
        return 1;
    }
    int listener = address ? zhit_listen_at_(address) : zhit_inherited_socket_();
    if (listener < 0) {
        return 1;
    }
    size_t slot_count = 0;
    zhit_slot_ *slots = address ? NULL : zhit_lend_(&slot_count);
    sem_t accepted;
    sem_init(&accepted, 0, 0);
    /* One thread always waits for the next Hit, so that no page waits for the start of a thread. */
    for (;;) {
        zhit_hit *hit;
        while (!(hit = zhit_new_hit_(server))) {
            zhit_retry_later_("cannot wait for a Hit");
        }
        hit->listener = listener;
        hit->accepted = &accepted;
        hit->is_tcp = address && zhit_has_scheme_(address);
        hit->slots = slots;
        hit->slot_count = slot_count;
        pthread_t thread;
        while ((errno = pthread_create(&thread, NULL, zhit_thread_, hit)) != 0) {
            zhit_retry_later_("cannot start a thread");
        }
        pthread_detach(thread);
        while (sem_wait(&accepted)) { /* a signal can interrupt it */
        }
    }
}

/** Reads everything from a socket, and adds a 0 byte. Returns NULL without memory. */
static inline char *zhit_read_output_(int fd) {
    char *text = NULL;
    size_t length = 0;
    size_t size = 0;
    while (zhit_reserve_(&text, &size, length + 4096)) {
        ssize_t count = read(fd, text + length, size - length - 1);
        if (count > 0) {
            length += (size_t)count;
        } else if (count == 0 || errno != EINTR) {
            text[length] = 0;
            return text;
        }
    }
    free(text);
    return NULL;
}

/** Starts `zhit broadcast`, with `output` as its stdout and stderr. Returns a value for errno, or 0. */
static inline int zhit_spawn_broadcast_(const char *request, int output, pid_t *child) {
    extern char **environ;
    const char *pool = getenv("ZHIT_POOL"); /* set by the worker */
    const char *words[] = {"zhit", "broadcast", "--pool", pool ? pool : "default", "--", request, NULL};
    char *arguments[sizeof words / sizeof *words];
    memcpy((void *)arguments, (const void *)words, sizeof words);
    posix_spawn_file_actions_t actions;
    posix_spawn_file_actions_init(&actions);
    posix_spawn_file_actions_adddup2(&actions, output, 1);
    posix_spawn_file_actions_adddup2(&actions, output, 2);
    int error = posix_spawnp(child, "zhit", &actions, NULL, arguments, environ);
    posix_spawn_file_actions_destroy(&actions);
    return error;
}

/** Waits for a child, and returns its exit code. Returns 1 if the program ignores SIGCHLD. */
static inline int zhit_exit_code_(pid_t child) {
    int status = 0;
    while (waitpid(child, &status, 0) < 0) {
        if (errno != EINTR) {
            return 1;
        }
    }
    return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}

/** Runs `zhit broadcast`, and gets its output and exit code. Returns a value for errno, or 0. */
static inline int zhit_run_broadcast_(const char *request, char **text, int *exit_code) {
    int ends[2]; /* not a pipe, because other children must not inherit it */
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends)) {
        return errno;
    }
    pid_t child = 0;
    int error = zhit_spawn_broadcast_(request, ends[1], &child);
    close(ends[1]);
    *text = error ? NULL : zhit_read_output_(ends[0]);
    close(ends[0]);
    if (error) {
        return error;
    }
    int code = zhit_exit_code_(child);
    if (exit_code) {
        *exit_code = code;
    }
    return *text ? 0 : ENOMEM;
}

static inline char *zhit_broadcast(zhit_hit *hit, const char *request, int *exit_code) {
    if (hit->is_broadcast) {
        zhit_fail(hit, 2, "a function that answers broadcasts cannot start one: they could start each other for ever");
        return NULL;
    }
    char *text = NULL;
    int error = zhit_run_broadcast_(request, &text, exit_code);
    if (error) {
        char why[200];
        snprintf(why, sizeof why, "cannot run zhit broadcast: %s; zhit must be on the PATH of this server",
                 strerror(error));
        zhit_fail(hit, 127, why);
    }
    return text;
}
