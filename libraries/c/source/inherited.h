/* The socket and the output that a server inherits from its worker. */

/* With -std=c99 or -std=c11, the C library hides this declaration. */
extern int zhit_unsetenv_(const char *) __asm__("unsetenv");

/** Line-buffers stdout before `main`. The worker's log is not a terminal, so a crash would lose buffered lines. */
__attribute__((constructor)) static void zhit_print_lines_at_once_(void) {
    if (getenv("ZHIT_POOL") && getenv("LISTEN_PID")) {
        fflush(stdout);
        setvbuf(stdout, NULL, _IOLBF, BUFSIZ);
    }
}

static inline int zhit_is_listening_(int fd) {
    int listens = 0;
    socklen_t length = sizeof listens;
    return !getsockopt(fd, SOL_SOCKET, SO_ACCEPTCONN, &listens, &length) && listens;
}

/** Whether a descriptor is a Unix socket that listens at `path`. */
static inline int zhit_listens_at_(int fd, const char *path) {
    struct sockaddr_un address = {AF_UNSPEC, {0}};
    socklen_t length = sizeof address;
    return zhit_is_listening_(fd) && !getsockname(fd, (struct sockaddr *)(void *)&address, &length) &&
           address.sun_family == AF_UNIX && *path && strlen(path) <= ZHIT_PATH_MAX_ &&
           strncmp(address.sun_path, path, sizeof address.sun_path) == 0;
}

static inline long zhit_listen_pid_(void) {
    const char *text = getenv("LISTEN_PID");
    return text ? atol(text) : 0;
}

/** Whether the worker has started a debugger, which has started this process. */
static inline int zhit_is_below_debugger_(void) {
    long pid = zhit_listen_pid_();
    return pid > 0 && pid != zhit_process_() && (uint64_t)pid == zhit_status_("TracerPid:", 10);
}

/** Returns the descriptor of the worker's socket, or -1. A wrapper such as xvfb-run may have closed or reused 3. */
static inline int zhit_find_socket_(void) {
    const char *path = getenv("ZHIT_SERVER_SOCKET");
    if (path && zhit_listens_at_(3, path)) {
        return 3;
    }
    if (path && zhit_listens_at_(0, path)) {
        return fcntl(0, F_DUPFD, 3);
    }
    int is_ours = zhit_listen_pid_() == zhit_process_() || zhit_is_below_debugger_();
    return is_ours && zhit_is_listening_(3) ? 3 : -1;
}

/** Takes the worker's socket, so that no child can serve it. On failure, it prints the reason and returns -1. */
static inline int zhit_inherited_socket_(void) {
    int fd = zhit_find_socket_();
    if (fd < 0) {
        fputs("cannot serve: there is no socket from zhit; "
              "start this program with: zhit serve --listen app.sock -- PROGRAM, or zhit worker --server -- PROGRAM; "
              "a script must start it with exec, or pass on descriptor 3 or stdin; a server's children cannot serve\n",
              stderr);
        return -1;
    }
    /* stdin is the same socket, and child processes would inherit it. */
    if (!freopen("/dev/null", "r", stdin)) {
        perror("/dev/null");
    }
    fcntl(fd, F_SETFD, FD_CLOEXEC);
    zhit_unsetenv_("ZHIT_SERVER_SOCKET");
    return fd;
}
