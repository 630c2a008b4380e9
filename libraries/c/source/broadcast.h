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

typedef struct zhit_command_ {
    const char *const *words; /* from "zhit" to NULL */
    const char *input;        /* for stdin, or NULL to inherit it */
    int prefers_worker;       /* whether the worker's own binary comes before the one on the PATH */
} zhit_command_;

/** Starts zhit, with `end` as its stdout and stderr. Returns a value for errno, or 0. */
static inline int zhit_spawn_zhit_(const zhit_command_ *command, int end, pid_t *child) {
    extern char **environ;
    const char *of_worker = getenv("ZHIT_PROGRAM");
    const char *programs[] = {command->prefers_worker ? of_worker : NULL, "zhit", of_worker};
    char *const *words;
    memcpy((void *)&words, (const void *)&command->words, sizeof words); /* posix_spawn changes none of them */
    posix_spawn_file_actions_t actions;
    posix_spawn_file_actions_init(&actions);
    for (int fd = command->input ? 0 : 1; fd <= 2; fd++) {
        posix_spawn_file_actions_adddup2(&actions, end, fd);
    }
    int error = ENOENT;
    for (size_t i = 0; error && i < sizeof programs / sizeof *programs; i++) {
        if (programs[i]) {
            error = posix_spawnp(child, programs[i], &actions, NULL, words, environ);
        }
    }
    posix_spawn_file_actions_destroy(&actions);
    return error;
}

/** Ignores errors: if zhit exits before it has read everything, its output says why. */
static inline void zhit_send_input_(int fd, const char *input) {
    for (size_t left = strlen(input); left > 0;) {
        ssize_t count = send(fd, input, left, MSG_NOSIGNAL);
        if (count >= 0) {
            input += count;
            left -= (size_t)count;
        } else if (errno != EINTR) {
            break;
        }
    }
    shutdown(fd, SHUT_WR);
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

/** Runs zhit, and gets its output and exit code. Returns a value for errno, or 0. */
static inline int zhit_run_zhit_(const zhit_command_ *command, char **text, int *exit_code) {
    if (getenv("ZHIT_SANDBOX")) {
        return EPERM;
    }
    int ends[2]; /* not a pipe, because other children must not inherit it */
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends)) {
        return errno;
    }
    pid_t child = 0;
    int error = zhit_spawn_zhit_(command, ends[1], &child);
    close(ends[1]);
    if (!error && command->input) {
        zhit_send_input_(ends[0], command->input);
    }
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

/** Explains an error of zhit_run_zhit_. */
static inline const char *zhit_why_not_run_(int error) {
    if (getenv("ZHIT_SANDBOX")) {
        return "this server runs in a sandbox, which reaches no other server";
    }
    return error == ENOENT ? "zhit must be on the PATH of this server" : strerror(error);
}

static inline char *zhit_broadcast(zhit_hit *hit, const char *request, int *exit_code) {
    if (hit->is_broadcast) {
        zhit_fail(hit, 2, "a function that answers broadcasts cannot start one: they could start each other for ever");
        return NULL;
    }
    const char *pool = getenv("ZHIT_POOL"); /* set by the worker */
    const char *words[] = {"zhit", "broadcast", "--pool", pool ? pool : "default", "--", request, NULL};
    zhit_command_ command = {words, NULL, 0};
    char *text = NULL;
    int error = zhit_run_zhit_(&command, &text, exit_code);
    if (error) {
        char why[200];
        snprintf(why, sizeof why, "cannot run zhit broadcast: %s", zhit_why_not_run_(error));
        zhit_fail(hit, 127, why);
    }
    return text;
}
