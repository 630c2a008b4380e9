/**
 * What the watchdog needs on Windows. watchdog_linux.h describes the last three functions.
 *
 * Unread bytes can hide the end of a connection, and a hung call never reads the frame that cancels it. So the watchdog
 * reads ahead, and the Hit's thread takes these bytes before it reads the socket again.
 */

/** If this allocation fails, the watchdog relies on WSAPoll alone. */
static inline void zhit_allow_read_ahead_(zhit_hit *hit) {
    hit->ahead = (char *)malloc(sizeof hit->in);
}

static inline void zhit_lock_input_(zhit_hit *hit) {
    if (hit->ahead) {
        AcquireSRWLockExclusive(&hit->input_lock);
    }
}

static inline void zhit_unlock_input_(zhit_hit *hit) {
    if (hit->ahead) {
        ReleaseSRWLockExclusive(&hit->input_lock);
    }
}

/** Fills the empty `in` with the bytes that the watchdog has read. Returns 0 if there are none. */
static inline int zhit_take_read_ahead_(zhit_hit *hit) {
    if (hit->ahead_length == 0) {
        return 0;
    }
    memcpy(hit->in, hit->ahead, hit->ahead_length);
    hit->in_start = 0;
    hit->in_end = hit->ahead_length;
    hit->ahead_length = 0;
    return 1;
}

/** Returns whether the input has ended. If the Hit's thread waits for input, it reads nothing, and returns 0. */
static inline int zhit_read_ahead_(zhit_hit *hit) {
    if (!hit->ahead || !TryAcquireSRWLockExclusive(&hit->input_lock)) {
        return 0;
    }
    ssize_t count = 1;
    while (count > 0 && hit->ahead_length < sizeof hit->in) {
        count = zhit_receive_some_(hit->fd, hit->ahead + hit->ahead_length, sizeof hit->in - hit->ahead_length, 0);
        hit->ahead_length += count > 0 ? (size_t)count : 0;
    }
    ReleaseSRWLockExclusive(&hit->input_lock);
    return count <= 0 && count != ZHIT_WOULD_WAIT_;
}

static inline int zhit_is_lost_(zhit_hit *hit) {
    WSAPOLLFD end = {hit->fd, POLLRDNORM, 0};
    return (WSAPoll(&end, 1, 0) > 0 && (end.revents & (POLLHUP | POLLERR))) || zhit_read_ahead_(hit);
}

static inline void zhit_pause_(int milliseconds) {
    Sleep((DWORD)milliseconds);
}

/* ExitProcess and _Exit would run the DllMain of each DLL. */
ZHIT_NORETURN_ static inline void zhit_exit_at_once_(int code, const char *text) {
    DWORD count = 0;
    WriteFile(GetStdHandle(STD_ERROR_HANDLE), text, (DWORD)strlen(text), &count, NULL);
    TerminateProcess(GetCurrentProcess(), (UINT)code);
    _Exit(code); /* not reached */
}
