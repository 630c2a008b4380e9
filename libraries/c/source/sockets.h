/* Addresses, and sockets that connect to them or listen at them. */

#define ZHIT_HOST_MAX_ 255      /* the longest name of a host, in bytes */
#define ZHIT_CAUSE_SIZE_ 128    /* room for the cause of an error */
#define ZHIT_CONNECT_SECONDS_ 3 /* after that, the client tries the next address */

typedef struct zhit_endpoint_ {
    char host[ZHIT_HOST_MAX_ + 1];
    const char *port;
} zhit_endpoint_;

/** Whether an address is not a path. */
static inline int zhit_has_scheme_(const char *address) {
    return strstr(address, "://") != NULL;
}

/** Splits "tcp://HOST:PORT". Returns what is wrong with the address, or NULL. */
static inline const char *zhit_parse_tcp_(const char *address, zhit_endpoint_ *endpoint) {
    static const char scheme[] = "tcp://";
    static const char invalid[] = "invalid address; write tcp://HOST:PORT, with a port from 1 to 65535";
    if (strncmp(address, "tls://", sizeof scheme - 1) == 0) {
        return "zhit.h has no TLS; connect to a listener on this machine, or through a tunnel";
    }
    if (strncmp(address, scheme, sizeof scheme - 1) != 0) {
        return invalid;
    }
    const char *host = address + sizeof scheme - 1;
    const char *colon = strrchr(host, ':');
    if (!colon || colon[1 + strspn(colon + 1, "0123456789")]) {
        return invalid;
    }
    size_t length = (size_t)(colon - host);
    if (length >= 2 && host[0] == '[' && host[length - 1] == ']') {
        host++;
        length -= 2;
    }
    long port = strtol(colon + 1, NULL, 10);
    if (length == 0 || port < 1 || port > UINT16_MAX) {
        return invalid;
    }
    if (length > ZHIT_HOST_MAX_) {
        return "the name of the host has more than 255 bytes";
    }
    memcpy(endpoint->host, host, length);
    endpoint->host[length] = 0;
    endpoint->port = colon + 1;
    return NULL;
}

/** Connects a socket within the time limit, even if signals interrupt the wait. Returns the code of the error, or 0. */
static inline int zhit_connect_socket_(zhit_fd_ fd, const zhit_addrinfo_ *address) {
    if (!zhit_begin_connect_(fd, address)) {
        return zhit_last_error_();
    }
    int64_t left = (int64_t)ZHIT_CONNECT_SECONDS_ * 1000;
    for (int64_t end = zhit_milliseconds_() + left; left > 0; left = end - zhit_milliseconds_()) {
        if (zhit_wait_(fd, ZHIT_WRITABLE_, (int)left)) {
            zhit_tune_tcp_(fd);
            return zhit_end_connect_(fd);
        }
    }
    return ZHIT_TIMED_OUT_;
}

/** Uses the first of a host's addresses that works. On failure, it sets `code`. */
static inline zhit_fd_ zhit_open_first_(const zhit_addrinfo_ *address, int listens, int *code) {
    for (; address; address = address->ai_next) {
        zhit_fd_ fd = zhit_new_socket_(address->ai_family);
        if (fd == ZHIT_NO_FD_) {
            *code = zhit_last_error_();
            continue;
        }
        if (listens) {
            *code = zhit_listen_(fd, address) ? 0 : zhit_last_error_();
        } else {
            *code = zhit_connect_socket_(fd, address);
        }
        if (*code == 0) {
            return fd;
        }
        zhit_close_socket_(fd);
    }
    return ZHIT_NO_FD_;
}

/** Returns a socket that listens at an address, or is connected to it. On failure, it writes `cause` and sets errno. */
static inline zhit_fd_ zhit_open_socket_(const char *address, int listens, char cause[ZHIT_CAUSE_SIZE_]) {
    if (!zhit_has_scheme_(address)) {
        return zhit_open_path_(address, listens, cause, ZHIT_CAUSE_SIZE_);
    }
    zhit_endpoint_ endpoint;
    const char *mistake = zhit_parse_tcp_(address, &endpoint);
    if (mistake) {
        snprintf(cause, ZHIT_CAUSE_SIZE_, "%s", mistake);
        errno = EINVAL;
        return ZHIT_NO_FD_;
    }
    zhit_addrinfo_ hints;
    zhit_addrinfo_ *found = NULL;
    memset(&hints, 0, sizeof hints);
    hints.ai_socktype = SOCK_STREAM;
    zhit_start_sockets_();
    if (ZHIT_GETADDRINFO_(endpoint.host, endpoint.port, &hints, &found) != 0) {
        snprintf(cause, ZHIT_CAUSE_SIZE_, "cannot find the address of this host");
        errno = EHOSTUNREACH;
        return ZHIT_NO_FD_;
    }
    int code = 0;
    zhit_fd_ fd = zhit_open_first_(found, listens, &code);
    ZHIT_FREEADDRINFO_(found);
    if (code == ZHIT_TIMED_OUT_) {
        snprintf(cause, ZHIT_CAUSE_SIZE_, "no answer within %d s", ZHIT_CONNECT_SECONDS_);
        errno = ETIMEDOUT;
    } else if (fd == ZHIT_NO_FD_) {
        errno = zhit_explain_(code, cause, ZHIT_CAUSE_SIZE_);
    }
    return fd;
}

/** Sends all bytes. Returns 0 on failure. */
static inline int zhit_send_all_(zhit_fd_ fd, const char *from, size_t length) {
    while (length > 0) {
        ssize_t count = zhit_send_some_(fd, from, length, 1);
        if (count < 0) {
            return 0;
        }
        from += count;
        length -= (size_t)count;
    }
    return 1;
}
