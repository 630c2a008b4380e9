/* platform_linux.h describes these functions. Sockets never block here, because Winsock has no MSG_DONTWAIT. */

#include <winsock2.h>

#include <mstcpip.h>
#include <process.h>
#include <ws2tcpip.h>

typedef SOCKET zhit_fd_;
typedef DWORD zhit_thread_id_;
typedef struct addrinfo zhit_addrinfo_;
#define ZHIT_NO_FD_ INVALID_SOCKET
#define ZHIT_TIMED_OUT_ WSAETIMEDOUT
#define ZHIT_GETADDRINFO_ getaddrinfo
#define ZHIT_FREEADDRINFO_ freeaddrinfo
#define ZHIT_TCP_MAXRT_ 5 /* older headers lack TCP_MAXRT */

/* Winsock counts these calls. zhit.h never calls WSACleanup, so Winsock stays loaded until the process exits. */
static inline void zhit_start_sockets_(void) {
    static long is_started;
    WSADATA data;
    if (!InterlockedCompareExchange(&is_started, 0, 0) && !WSAStartup(MAKEWORD(2, 2), &data)) {
        InterlockedExchange(&is_started, 1);
    }
}

/* Microsoft's compiler rejects getenv by default. */
static inline long zhit_number_of_variable_(const char *name) {
    char text[32];
    DWORD length = GetEnvironmentVariableA(name, text, sizeof text);
    return length > 0 && length < sizeof text ? atol(text) : 0;
}

static inline int zhit_last_error_(void) {
    return WSAGetLastError();
}

static inline int zhit_explain_(int code, char *text, size_t size) {
    static const struct {
        int code;
        int number;
        const char *text;
    } known[] = {
        {WSAECONNREFUSED, ECONNREFUSED, "Connection refused"},
        {WSAETIMEDOUT, ETIMEDOUT, "Connection timed out"},
        {WSAEHOSTUNREACH, EHOSTUNREACH, "No route to host"},
        {WSAENETUNREACH, ENETUNREACH, "Network is unreachable"},
        {WSAEADDRINUSE, EADDRINUSE, "Address already in use"},
        {WSAEADDRNOTAVAIL, EADDRNOTAVAIL, "This machine has no such address"},
        {WSAEACCES, EACCES, "Permission denied"},
    };
    for (size_t i = 0; i < sizeof known / sizeof *known; i++) {
        if (known[i].code == code) {
            snprintf(text, size, "%s", known[i].text);
            return known[i].number;
        }
    }
    snprintf(text, size, "Winsock error %d", code);
    return EIO;
}

static inline int64_t zhit_milliseconds_(void) {
    return (int64_t)GetTickCount64();
}

static inline long zhit_process_(void) {
    return (long)GetCurrentProcessId();
}

static inline zhit_thread_id_ zhit_this_thread_(void) {
    return GetCurrentThreadId();
}

static inline int zhit_is_this_thread_(zhit_thread_id_ thread) {
    return thread == GetCurrentThreadId();
}

static inline int zhit_try_lock_(long *flag) {
    return !InterlockedExchange(flag, 1);
}

static inline void zhit_unlock_(long *flag) {
    InterlockedExchange(flag, 0);
}

static inline void *zhit_new_shared_(size_t size) {
    return calloc(1, size);
}

static inline void zhit_free_shared_(void *memory) {
    free(memory);
}

static inline zhit_fd_ zhit_new_socket_(int family) {
    return WSASocketW(family, SOCK_STREAM, 0, NULL, 0, WSA_FLAG_OVERLAPPED | WSA_FLAG_NO_HANDLE_INHERIT);
}

static inline void zhit_close_socket_(zhit_fd_ fd) {
    int error = WSAGetLastError();
    closesocket(fd);
    WSASetLastError(error);
}

static inline void zhit_shut_down_(zhit_fd_ fd) {
    shutdown(fd, SD_BOTH);
}

static inline void zhit_shut_down_writing_(zhit_fd_ fd) {
    shutdown(fd, SD_SEND);
}

static inline void zhit_set_option_(zhit_fd_ fd, int level, int name, int value) {
    setsockopt(fd, level, name, (const char *)&value, sizeof value);
}

static inline void zhit_never_block_(zhit_fd_ fd) {
    u_long yes = 1;
    ioctlsocket(fd, (long)FIONBIO, &yes);
}

/* Windows always sends ten probes. */
static inline void zhit_tune_tcp_(zhit_fd_ fd) {
    struct tcp_keepalive probes = {1, ZHIT_SILENT_SECONDS_ * 1000, ZHIT_PROBE_SECONDS_ * 1000};
    DWORD length = 0;
    WSAIoctl(fd, SIO_KEEPALIVE_VALS, &probes, sizeof probes, NULL, 0, &length, NULL, NULL);
    zhit_set_option_(fd, IPPROTO_TCP, TCP_NODELAY, 1);
    zhit_set_option_(fd, IPPROTO_TCP, ZHIT_TCP_MAXRT_, ZHIT_DEAD_SECONDS_);
}

/* Without SO_EXCLUSIVEADDRUSE, another program could listen at the same port, and get the requests. */
static inline int zhit_listen_(zhit_fd_ fd, const zhit_addrinfo_ *address) {
    zhit_set_option_(fd, SOL_SOCKET, SO_EXCLUSIVEADDRUSE, 1);
    return !bind(fd, address->ai_addr, (int)address->ai_addrlen) && !listen(fd, SOMAXCONN);
}

static inline int zhit_begin_connect_(zhit_fd_ fd, const zhit_addrinfo_ *address) {
    zhit_never_block_(fd);
    return !connect(fd, address->ai_addr, (int)address->ai_addrlen) || WSAGetLastError() == WSAEWOULDBLOCK;
}

static inline int zhit_end_connect_(zhit_fd_ fd) {
    int error = 0;
    int length = sizeof error;
    return getsockopt(fd, SOL_SOCKET, SO_ERROR, (char *)&error, &length) ? WSAGetLastError() : error;
}

/* Not WSAPoll, which does not report a refused connection on older versions of Windows. */
static inline int zhit_wait_(zhit_fd_ fd, int events, int milliseconds) {
    fd_set readable = {1, {fd}};
    fd_set writable = {1, {fd}};
    fd_set failed = {1, {fd}};
    struct timeval limit = {milliseconds / 1000, milliseconds % 1000 * 1000};
    return select(0, events & ZHIT_READABLE_ ? &readable : NULL, events & ZHIT_WRITABLE_ ? &writable : NULL, &failed,
                  milliseconds < 0 ? NULL : &limit) > 0;
}

static inline int zhit_has_hung_up_(zhit_fd_ fd) {
    (void)fd;
    return 1;
}

static inline ssize_t zhit_send_some_(zhit_fd_ fd, const char *from, size_t length, int may_wait) {
    for (;;) {
        int count = send(fd, from, (int)zhit_min_(length, INT32_MAX), 0);
        if (count >= 0 || WSAGetLastError() != WSAEWOULDBLOCK) {
            return count;
        }
        if (!may_wait) {
            return ZHIT_WOULD_WAIT_;
        }
        zhit_wait_(fd, ZHIT_WRITABLE_, -1);
    }
}

static inline ssize_t zhit_receive_some_(zhit_fd_ fd, char *to, size_t size, int may_wait) {
    for (;;) {
        int count = recv(fd, to, (int)zhit_min_(size, INT32_MAX), 0);
        if (count >= 0 || WSAGetLastError() != WSAEWOULDBLOCK) {
            return count;
        }
        if (!may_wait) {
            return ZHIT_WOULD_WAIT_;
        }
        zhit_wait_(fd, ZHIT_READABLE_, -1);
    }
}

static inline zhit_fd_ zhit_open_path_(const char *path, int listens, char *cause, size_t size) {
    (void)path;
    (void)listens;
    snprintf(cause, size, "zhit.h has no Unix sockets on Windows; write tcp://HOST:PORT");
    errno = EINVAL;
    return ZHIT_NO_FD_;
}

static inline int zhit_is_file_(const char *path) {
    (void)path;
    return 0;
}
