/* What the watchdog needs on Linux. */

#ifdef POLLRDHUP
#define ZHIT_INPUT_ENDS_ POLLRDHUP
#else /* without _GNU_SOURCE, only epoll has a name for this event */
#define ZHIT_INPUT_ENDS_ EPOLLRDHUP
#endif

/* Linux reports a closed connection even if unread bytes remain, so the watchdog never reads ahead. */
#define zhit_allow_read_ahead_(hit) (void)0
#define zhit_lock_input_(hit) (void)0
#define zhit_unlock_input_(hit) (void)0
#define zhit_take_read_ahead_(hit) 0

/** Whether the other end has closed the connection, or has shut down its writing side. */
static inline int zhit_is_lost_(zhit_hit *hit) {
    struct pollfd end = {hit->fd, ZHIT_INPUT_ENDS_, 0};
    return poll(&end, 1, 0) > 0;
}

/** Sleeps for at least this time. */
static inline void zhit_pause_(int milliseconds) {
    while (poll(NULL, 0, milliseconds) < 0 && errno == EINTR) {
    }
}

/** Prints `text` and exits. Avoids stdio and the exit handlers, because a hung call may hold their locks. */
__attribute__((noreturn)) static inline void zhit_exit_at_once_(int code, const char *text) {
    if (zhit_wait_(STDERR_FILENO, ZHIT_WRITABLE_, 0)) { /* a full pipe must not prevent the exit */
        ssize_t count = write(STDERR_FILENO, text, strlen(text));
        (void)count;
    }
    _Exit(code);
}
