/* How a server on Linux starts a broadcast. */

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
