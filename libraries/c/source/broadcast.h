/* Reads everything from a socket, and adds a 0 byte. Returns 0 if there is not enough memory. */
static inline char *zhit_read_output_(int fd) {
    char *text = 0;
    for (size_t length = 0, size = 0;;) {
        char *larger = length + 1 < size ? text : (char *)realloc(text, size = 2 * size + 4096);
        if (!larger) {
            free(text);
            return 0;
        }
        text = larger;
        ssize_t count = read(fd, text + length, size - length - 1);
        if (count > 0) {
            length += (size_t)count;
        } else if (count == 0 || errno != EINTR) {
            text[length] = 0;
            return text;
        }
    }
}

static inline char *zhit_broadcast(zhit_hit *hit, const char *request, int *exit_code) {
    extern char **environ;
    const char *pool = getenv("ZHIT_POOL"); /* set by the worker */
    const char *words[] = {"zhit", "broadcast", "--pool", pool ? pool : "default", "--", request, 0};
    char *arguments[sizeof words / sizeof *words], *text = 0;
    int ends[2], status = 1 << 8; /* exit code 1, if the program ignores SIGCHLD and waitpid(2) fails */
    pid_t child;
    posix_spawn_file_actions_t output;
    if (hit->is_broadcast) {
        zhit_fail(hit, 2, "a function that answers broadcasts cannot start one: they could start each other for ever");
        return 0;
    }
    memcpy(arguments, words, sizeof words);
    int error = socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends)
                    ? errno
                    : 0; /* not a pipe: other children must not inherit it */
    if (!error) {
        posix_spawn_file_actions_init(&output);
        posix_spawn_file_actions_adddup2(&output, ends[1], 1);
        posix_spawn_file_actions_adddup2(&output, ends[1], 2);
        error = posix_spawnp(&child, "zhit", &output, 0, arguments, environ);
        posix_spawn_file_actions_destroy(&output);
        close(ends[1]);
        if (!error) {
            text = zhit_read_output_(ends[0]);
            while (waitpid(child, &status, 0) < 0 && errno == EINTR) {
            }
            if (exit_code) {
                *exit_code = WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
            }
        }
        close(ends[0]);
    }
    if (!text) {
        char why[200];
        snprintf(why, sizeof why, "cannot run zhit broadcast: %s; zhit must be on the PATH of this server",
                 strerror(error ? error : ENOMEM));
        zhit_fail(hit, 127, why);
    }
    return text;
}
