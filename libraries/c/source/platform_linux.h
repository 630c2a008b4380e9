#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <spawn.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

typedef int zhit_fd_;
typedef pthread_t zhit_thread_id_;
#define ZHIT_NO_FD_ (-1)
#define ZHIT_TIMED_OUT_ ETIMEDOUT

#ifdef AI_PASSIVE
typedef struct addrinfo zhit_addrinfo_;
#define ZHIT_GETADDRINFO_ getaddrinfo
#define ZHIT_FREEADDRINFO_ freeaddrinfo
#else
/* With -std=c99 or -std=c11, the C library hides these declarations. A feature macro would change the user's code. */
typedef struct zhit_addrinfo_ {
    int ai_flags;
    int ai_family;
    int ai_socktype;
    int ai_protocol;
    socklen_t ai_addrlen;
    struct sockaddr *ai_addr;
    char *ai_canonname;
    struct zhit_addrinfo_ *ai_next;
} zhit_addrinfo_;
extern int zhit_getaddrinfo_(const char *, const char *, const zhit_addrinfo_ *,
                             zhit_addrinfo_ **) __asm__("getaddrinfo");
extern void zhit_freeaddrinfo_(zhit_addrinfo_ *) __asm__("freeaddrinfo");
#define ZHIT_GETADDRINFO_ zhit_getaddrinfo_
#define ZHIT_FREEADDRINFO_ zhit_freeaddrinfo_
#endif

/** Prepares the process for sockets. */
static inline void zhit_start_sockets_(void) {
}

/** The system's code for the last error of a socket. */
static inline int zhit_last_error_(void) {
    return errno;
}

/** Writes the text of such a code, and returns the value for errno. */
static inline int zhit_explain_(int code, char *text, size_t size) {
    snprintf(text, size, "%s", strerror(code));
    return code;
}

/** A clock in milliseconds. */
static inline int64_t zhit_milliseconds_(void) {
#ifdef CLOCK_MONOTONIC
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
#else
    return (int64_t)time(NULL) * 1000;
#endif
}

static inline long zhit_process_(void) {
    return (long)getpid();
}

static inline zhit_thread_id_ zhit_this_thread_(void) {
    return pthread_self();
}

static inline int zhit_is_this_thread_(zhit_thread_id_ thread) {
    return pthread_equal(thread, pthread_self());
}

/** Sets a flag. Returns 0 if it was set already. */
static inline int zhit_try_lock_(long *flag) {
    return !__atomic_exchange_n(flag, 1, __ATOMIC_ACQUIRE);
}

static inline void zhit_unlock_(long *flag) {
    __atomic_store_n(flag, 0, __ATOMIC_RELEASE);
}

/** Maps zeroed memory that is shared with forked processes. Returns NULL on failure. */
static inline void *zhit_map_shared_(size_t size) {
#ifdef MAP_ANONYMOUS
    void *memory = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
#else /* with -std=c99 or -std=c11 */
    int zeros = open("/dev/zero", O_RDWR);
    if (zeros < 0) {
        return NULL;
    }
    void *memory = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, zeros, 0);
    close(zeros);
#endif
    return memory == MAP_FAILED ? NULL : memory;
}

/** The header of a shared mapping. It never changes, so all processes may read it. */
typedef struct zhit_mapping_ {
    const void *keeper;  /* the zhit_keeper_ that has counted the forks, or NULL */
    unsigned long forks; /* `forks_ended` just before the memory was mapped */
    long process;        /* the process that has mapped it */
    size_t size;         /* without this struct */
} zhit_mapping_;

/** Keeps one mapping for the next Hit, because mapping is slow. Each file that includes zhit.h has its own keeper. */
typedef struct zhit_keeper_ {
    zhit_mapping_ *spare;
    long has_begun;            /* a thread has begun to register the handlers for forks */
    long is_counting;          /* it has succeeded */
    unsigned long forks_begun; /* two counters also reveal a fork that is in progress on another thread */
    unsigned long forks_ended;
} zhit_keeper_;

static inline zhit_keeper_ *zhit_own_keeper_(void) {
    static zhit_keeper_ keeper;
    return &keeper;
}

static inline void zhit_before_fork_(void) {
    __atomic_fetch_add(&zhit_own_keeper_()->forks_begun, 1, __ATOMIC_SEQ_CST);
}

static inline void zhit_after_fork_(void) {
    __atomic_fetch_add(&zhit_own_keeper_()->forks_ended, 1, __ATOMIC_SEQ_CST);
}

/** Begins to count forks, at the first call. Returns whether they are counted. */
static inline int zhit_count_forks_(zhit_keeper_ *keeper) {
    if (zhit_try_lock_(&keeper->has_begun) && !pthread_atfork(zhit_before_fork_, zhit_after_fork_, zhit_after_fork_)) {
        __atomic_store_n(&keeper->is_counting, 1, __ATOMIC_SEQ_CST);
    }
    return __atomic_load_n(&keeper->is_counting, __ATOMIC_SEQ_CST) != 0;
}

/** Whether no fork can have shared this mapping. */
static inline int zhit_is_private_(const zhit_mapping_ *mapping) {
    zhit_keeper_ *keeper = zhit_own_keeper_();
    return mapping->keeper == keeper && mapping->forks == __atomic_load_n(&keeper->forks_begun, __ATOMIC_SEQ_CST) &&
           mapping->process == zhit_process_();
}

static inline void zhit_unmap_(zhit_mapping_ *mapping) {
    if (mapping) {
        munmap(mapping, sizeof *mapping + mapping->size);
    }
}

/** Returns zeroed memory, or NULL. It is shared only with processes that are forked after this call. */
static inline void *zhit_new_shared_(size_t size) {
    zhit_keeper_ *keeper = zhit_own_keeper_();
    zhit_mapping_ *mapping = __atomic_exchange_n(&keeper->spare, (zhit_mapping_ *)NULL, __ATOMIC_ACQ_REL);
    if (mapping && mapping->size == size && zhit_is_private_(mapping)) {
        return memset(mapping + 1, 0, size);
    }
    zhit_unmap_(mapping);
    int is_counting = zhit_count_forks_(keeper);
    unsigned long forks = __atomic_load_n(&keeper->forks_ended, __ATOMIC_SEQ_CST);
    mapping = (zhit_mapping_ *)zhit_map_shared_(sizeof *mapping + size);
    if (!mapping) {
        return NULL;
    }
    mapping->keeper = is_counting ? keeper : NULL;
    mapping->forks = forks;
    mapping->process = zhit_process_();
    mapping->size = size;
    return mapping + 1;
}

static inline void zhit_free_shared_(void *memory) {
    zhit_mapping_ *mapping = (zhit_mapping_ *)memory - 1;
    if (zhit_is_private_(mapping)) {
        mapping = __atomic_exchange_n(&zhit_own_keeper_()->spare, mapping, __ATOMIC_ACQ_REL);
    }
    zhit_unmap_(mapping);
}

/** Returns a socket that other programs do not inherit. */
static inline zhit_fd_ zhit_new_socket_(int family) {
    return socket(family, SOCK_STREAM | SOCK_CLOEXEC, 0);
}

/** Closes a socket, and keeps the last error. */
static inline void zhit_close_socket_(zhit_fd_ fd) {
    int error = errno;
    close(fd);
    errno = error;
}

/** Ends a connection, even if a child process has inherited it. */
static inline void zhit_shut_down_(zhit_fd_ fd) {
    shutdown(fd, SHUT_RDWR);
}

static inline void zhit_shut_down_writing_(zhit_fd_ fd) {
    shutdown(fd, SHUT_WR);
}

static inline void zhit_set_option_(zhit_fd_ fd, int level, int name, int value) {
    setsockopt(fd, level, name, &value, sizeof value);
}

/** Makes a TCP connection send at once, and notice a dead host. */
static inline void zhit_tune_tcp_(zhit_fd_ fd) {
    zhit_set_option_(fd, IPPROTO_TCP, TCP_NODELAY, 1);
    zhit_set_option_(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
    zhit_set_option_(fd, IPPROTO_TCP, TCP_KEEPIDLE, ZHIT_SILENT_SECONDS_);
    zhit_set_option_(fd, IPPROTO_TCP, TCP_KEEPINTVL, ZHIT_PROBE_SECONDS_);
    zhit_set_option_(fd, IPPROTO_TCP, TCP_KEEPCNT, ZHIT_PROBES_);
    zhit_set_option_(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, ZHIT_DEAD_SECONDS_ * 1000);
}

/** Listens at an address. Returns 0 on failure. */
static inline int zhit_listen_(zhit_fd_ fd, const zhit_addrinfo_ *address) {
    zhit_set_option_(fd, SOL_SOCKET, SO_REUSEADDR, 1);
    return !bind(fd, address->ai_addr, address->ai_addrlen) && !listen(fd, SOMAXCONN);
}

/** Begins to connect. Returns 0 on failure. */
static inline int zhit_begin_connect_(zhit_fd_ fd, const zhit_addrinfo_ *address) {
    fcntl(fd, F_SETFL, O_NONBLOCK);
    return !connect(fd, address->ai_addr, address->ai_addrlen) || errno == EINPROGRESS;
}

/** Ends an attempt to connect, after the socket has become writable. Returns the code of its error, or 0. */
static inline int zhit_end_connect_(zhit_fd_ fd) {
    int error = 0;
    socklen_t length = sizeof error;
    fcntl(fd, F_SETFL, 0);
    return getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &length) ? errno : error;
}

/** Waits for an event or error on a socket. A timeout of -1 means no limit. Returns 0 if nothing happened. */
static inline int zhit_wait_(zhit_fd_ fd, int events, int milliseconds) {
    struct pollfd ready = {fd, 0, 0};
    ready.events = (short)((events & ZHIT_READABLE_ ? POLLIN : 0) | (events & ZHIT_WRITABLE_ ? POLLOUT : 0));
    return poll(&ready, 1, milliseconds) > 0;
}

/** Whether the other end has closed a Unix socket, and not only shut down its writing side. */
static inline int zhit_has_hung_up_(zhit_fd_ fd) {
    return zhit_wait_(fd, 0, 0);
}

/** Sends some bytes, and returns their number, -1 or ZHIT_WOULD_WAIT_. Never raises SIGPIPE. */
static inline ssize_t zhit_send_some_(zhit_fd_ fd, const char *from, size_t length, int may_wait) {
    ssize_t count;
    do {
        count = send(fd, from, length, MSG_NOSIGNAL | (may_wait ? 0 : MSG_DONTWAIT));
    } while (count < 0 && errno == EINTR);
    return count < 0 && errno == EAGAIN ? ZHIT_WOULD_WAIT_ : count;
}

/** Receives some bytes, and returns their number, 0 at the end, -1 or ZHIT_WOULD_WAIT_. */
static inline ssize_t zhit_receive_some_(zhit_fd_ fd, char *to, size_t size, int may_wait) {
    ssize_t count;
    do {
        count = recv(fd, to, size, may_wait ? 0 : MSG_DONTWAIT);
    } while (count < 0 && errno == EINTR);
    return count < 0 && errno == EAGAIN ? ZHIT_WOULD_WAIT_ : count;
}

/** Returns the number in an environment variable, or 0. */
static inline long zhit_number_of_variable_(const char *name) {
    const char *text = getenv(name);
    return text ? atol(text) : 0;
}

#define ZHIT_PATH_MAX_ 107 /* the longest path of a Unix socket, in bytes */

/** Returns a socket that listens at `path`, or is connected to it. Returns -1 and sets errno on failure. */
static inline int zhit_socket_(const char *path, int listens) {
    struct sockaddr_un address = {AF_UNIX, {0}};
    const struct sockaddr *where = (const struct sockaddr *)(const void *)&address;
    size_t length = strlen(path);
    if (length > ZHIT_PATH_MAX_) {
        errno = ENAMETOOLONG;
        return -1;
    }
    memcpy(address.sun_path, path, length + 1);
    int fd = zhit_new_socket_(AF_UNIX);
    if (fd < 0) {
        return -1;
    }
    int has_failed;
    do {
        has_failed = listens ? bind(fd, where, sizeof address) || listen(fd, 1024) : connect(fd, where, sizeof address);
    } while (has_failed && errno == EINTR);
    if (has_failed) {
        zhit_close_socket_(fd);
        return -1;
    }
    return fd;
}

/** Like zhit_socket_, and also writes the cause of a failure. */
static inline zhit_fd_ zhit_open_path_(const char *path, int listens, char *cause, size_t size) {
    int fd = zhit_socket_(path, listens);
    int error = errno;
    if (fd < 0 && strlen(path) > ZHIT_PATH_MAX_) {
        snprintf(cause, size, "the path has more than %d bytes; use a shorter one", ZHIT_PATH_MAX_);
    } else if (fd < 0) {
        zhit_explain_(error, cause, size);
    }
    errno = error;
    return fd;
}

static inline int zhit_is_file_(const char *path) {
    return !access(path, F_OK);
}
