/* The client: its state, its options, and how it connects. */

#define ZHIT_CLIENT_INPUT_ 16384 /* larger pieces of a reply bypass the buffer */
#define ZHIT_ANNOUNCE_ "announce=1\n"
#define ZHIT_BEFORE_OPTIONS_ (ZHIT_HEAD_ + sizeof ZHIT_ANNOUNCE_ - 1) /* room to complete the H frame */

/** State shared by all threads and forked processes that use a client. Only the one that set `is_taken` may write. */
typedef struct zhit_shared_ {
    long is_taken;         /* a request waits for its reply */
    int is_over;           /* the Hit takes no more requests */
    int has_greeted;       /* the options have been sent on the current connection */
    int has_verdict;       /* zhit has announced that it will report how the Hit's program exits */
    int is_late;           /* the last request has missed its deadline */
    size_t connections;    /* how many have been made */
    uint64_t answered;     /* the number of the last request with a reply */
    uint64_t may_have_run; /* the number of the last request that may have run, if the Hit is over */
    char key[ZHIT_OPTION_MAX_ + 1];
    size_t in_start;
    size_t in_end;
    char in[ZHIT_CLIENT_INPUT_];
} zhit_shared_;

/** The last reply that one thread has got from a client. */
typedef struct zhit_reply_ {
    zhit_thread_id_ thread;
    char *body;
    struct zhit_reply_ *next;
} zhit_reply_;

struct zhit_client {
    zhit_fd_ fd;
    long owner; /* the process that has connected `fd` */
    zhit_shared_ *shared;
    char *addresses;    /* the untried addresses, each null-terminated */
    size_t untried;     /* their number */
    char *address;      /* the last one that was tried, within `addresses`; or NULL */
    size_t connections; /* lags behind `shared` if another process has moved on to the next address */
    char *options;      /* ZHIT_BEFORE_OPTIONS_ bytes, and then the user's options */
    size_t options_length;
    zhit_reply_ *replies;
    zhit_answer end; /* ZHIT_BUSY or ZHIT_LOST, as soon as this process knows it */
    char *end_body;  /* the allocation that holds the text of `end`, or NULL */
    char reason[ZHIT_CAUSE_SIZE_];
    char out[ZHIT_HEAD_ + ZHIT_PIECE_];
};

/** Describes why zhit_open fails, and sets errno. Returns 0. */
static inline int zhit_refuse_(zhit_error *error, int number, const char *action, const char *object,
                               const char *cause) {
    if (error) {
        snprintf(error->text, sizeof error->text, "cannot %.40s %.300s: %.160s", action, object, cause);
    }
    errno = number;
    return 0;
}

/** Copies a label, replacing control characters with spaces. Truncates it at a UTF-8 character boundary. */
static inline void zhit_clean_label_(char to[ZHIT_OPTION_MAX_ + 1], const char *label) {
    const unsigned char *from = (const unsigned char *)label;
    size_t length = 0;
    while (*from) {
        size_t size = 1;
        while (size < 4 && *from >= 0xc0 && (from[size] & 0xc0) == 0x80) {
            size++;
        }
        int is_control = *from < 0x20 || *from == 0x7f || (size == 2 && *from == 0xc2 && from[1] < 0xa0);
        int is_separator = size == 3 && *from == 0xe2 && from[1] == 0x80 && (from[2] == 0xa8 || from[2] == 0xa9);
        int is_space = is_control || is_separator;
        size_t needed = is_space ? 1 : size;
        if (length + needed > ZHIT_OPTION_MAX_) {
            break;
        }
        memcpy(to + length, is_space ? " " : (const char *)from, needed);
        length += needed;
        from += size;
    }
    to[length] = 0;
}

/** Returns what is wrong with the value of an option, or NULL. The listener checks the rest. */
static inline const char *zhit_check_option_(const char *name, const char *value, int is_time) {
    if (strlen(value) > ZHIT_OPTION_MAX_) {
        return "it has more than 256 bytes";
    }
    if (strpbrk(value, "\r\n")) {
        return "it contains a line break";
    }
    if (is_time && (*value == '-' || !value[strspn(value, "0123456789.")])) {
        return strcmp(name, "timeout") == 0
                   ? "it must be a positive time with a unit; write 5s, 250ms or 2m, or 365d for the longest time"
                   : "it must be a positive time with a unit; write 5s, 250ms or 2m";
    }
    return NULL;
}

#define ZHIT_OPTIONS_SIZE_ (6 * (sizeof "timeout=\n" + ZHIT_OPTION_MAX_))

/** Writes one option on each line. Returns 0 if one is invalid. */
static inline int zhit_format_options_(char text[ZHIT_OPTIONS_SIZE_], const zhit_options *given, zhit_error *error) {
    zhit_options options;
    char label[ZHIT_OPTION_MAX_ + 1];
    zhit_copy_fields_(&options, sizeof options, given);
    zhit_clean_label_(label, options.label ? options.label : "");
    const struct {
        const char *name;
        const char *value;
        int is_time;
    } lines[] = {
        {"label", label, 0},     {"pool", options.pool, 0}, {"ttl", options.ttl, 1},
        {"hit", options.hit, 0}, {"wait", options.wait, 1}, {"timeout", options.timeout, 1},
    };
    size_t length = 0;
    text[0] = 0;
    for (size_t i = 0; i < sizeof lines / sizeof *lines; i++) {
        if (!lines[i].value || !*lines[i].value) {
            continue;
        }
        const char *mistake = zhit_check_option_(lines[i].name, lines[i].value, lines[i].is_time);
        if (mistake) {
            return zhit_refuse_(error, EINVAL, "use the option", lines[i].name, mistake);
        }
        length +=
            (size_t)snprintf(text + length, ZHIT_OPTIONS_SIZE_ - length, "%s=%s\n", lines[i].name, lines[i].value);
    }
    return 1;
}

/** Keeps the options, which each connection begins with. Returns 0 on failure. */
static inline int zhit_keep_options_(zhit_client *client, const char *options, zhit_error *error) {
    size_t length = strlen(options);
    if (length > ZHIT_CONTROL_MAX_) {
        return zhit_refuse_(error, EINVAL, "use", "the options", "they have more than 65536 bytes");
    }
    client->options = (char *)malloc(ZHIT_BEFORE_OPTIONS_ + length + 1);
    if (!client->options) {
        return zhit_refuse_(error, ENOMEM, "open", "a Hit", "out of memory");
    }
    memcpy(client->options + ZHIT_BEFORE_OPTIONS_, options, length + 1);
    client->options_length = length;
    return 1;
}

/** Sends the H frame, if there are options. It waits for the first request, which decides whether to ask for G. */
static inline void zhit_send_options_(zhit_client *client, int asks_for_slot) {
    size_t added = asks_for_slot ? sizeof ZHIT_ANNOUNCE_ - 1 : 0;
    size_t length = added + client->options_length;
    char *frame = client->options + ZHIT_BEFORE_OPTIONS_ - added - ZHIT_HEAD_;
    zhit_put_head_(frame, 'H', length);
    memcpy(frame + ZHIT_HEAD_, ZHIT_ANNOUNCE_, added);
    client->shared->has_greeted = 1;
    if (length > 0 && !zhit_send_all_(client->fd, frame, ZHIT_HEAD_ + length)) {
        zhit_shut_down_writing_(client->fd); /* the first request reads the reason */
    }
}

/** Splits and checks the addresses. The path of an existing socket may contain commas. Returns 0 on failure. */
static inline int zhit_keep_addresses_(zhit_client *client, const char *addresses, zhit_error *error) {
    size_t size = strlen(addresses) + 1;
    client->addresses = (char *)malloc(size);
    if (!client->addresses) {
        return zhit_refuse_(error, ENOMEM, "open", "a Hit", "out of memory");
    }
    memcpy(client->addresses, addresses, size);
    int is_list = strchr(addresses, ',') && !zhit_is_file_(addresses);
    for (char *address = client->addresses, *next; address; address = next) {
        next = is_list ? strchr(address, ',') : NULL;
        if (next) {
            *next++ = 0;
        }
        if (!*address) {
            return zhit_refuse_(error, EINVAL, "use", "an empty address", "write a path, or tcp://HOST:PORT");
        }
        zhit_endpoint_ endpoint;
        const char *mistake = zhit_has_scheme_(address) ? zhit_parse_tcp_(address, &endpoint) : NULL;
        if (mistake) {
            return zhit_refuse_(error, EINVAL, "connect to", address, mistake);
        }
        client->untried++;
    }
    return 1;
}

/** Returns a number below `limit`, to spread the clients. It does not use rand(), whose state belongs to the user. */
static inline size_t zhit_random_below_(size_t limit) {
    if (limit == 1) {
        return 0;
    }
    uint64_t seed = (uint64_t)zhit_milliseconds_() ^ (uint64_t)clock() << 16 ^ (uint64_t)zhit_process_() << 32;
    seed *= UINT64_C(0x9e3779b97f4a7c15);
    seed = (seed ^ seed >> 32) * UINT64_C(0x9e3779b97f4a7c15);
    return (size_t)(seed >> 32) % limit;
}

/** Returns one of the untried addresses, at random. A tried address is overwritten with zeros. */
static inline char *zhit_pick_address_(const zhit_client *client) {
    char *address = client->addresses;
    for (size_t skipped = zhit_random_below_(client->untried);; skipped--) {
        while (!*address) {
            address++;
        }
        if (skipped == 0) {
            return address;
        }
        address += strlen(address);
    }
}

/** Replaces the connection with a new one to `client->address`. Returns 0 on failure. */
static inline int zhit_dial_(zhit_client *client, zhit_error *error) {
    char cause[ZHIT_CAUSE_SIZE_];
    zhit_fd_ fd = zhit_open_socket_(client->address, 0, cause);
    if (fd == ZHIT_NO_FD_) {
        return zhit_refuse_(error, errno, "connect to", client->address, cause);
    }
    if (client->fd != ZHIT_NO_FD_) {
        zhit_shut_down_(client->fd);
        zhit_close_socket_(client->fd);
    }
    client->fd = fd;
    client->owner = zhit_process_();
    client->connections = ++client->shared->connections;
    client->shared->in_start = 0;
    client->shared->in_end = 0;
    client->shared->has_greeted = 0;
    client->shared->has_verdict = 0;
    return 1;
}

/** Connects to one of the untried addresses. If none answers, it returns 0. */
static inline int zhit_connect_next_(zhit_client *client, zhit_error *error) {
    while (client->untried > 0) {
        if (client->address) {
            memset(client->address, 0, strlen(client->address));
        }
        client->address = zhit_pick_address_(client);
        client->untried--;
        if (zhit_dial_(client, error)) {
            return 1;
        }
    }
    return 0;
}

/** Opens a Hit with options as text, or NULL. */
static inline zhit_client *zhit_open_with_text_(const char *addresses, const char *options, zhit_error *error) {
    zhit_client *client = (zhit_client *)calloc(1, sizeof *client);
    zhit_shared_ *shared = client ? (zhit_shared_ *)zhit_new_shared_(sizeof *shared) : NULL;
    if (!shared) {
        free(client);
        zhit_refuse_(error, ENOMEM, "open", "a Hit", "out of memory");
        return NULL;
    }
    client->fd = ZHIT_NO_FD_;
    client->shared = shared;
    if (zhit_keep_options_(client, options ? options : "", error) &&
        zhit_keep_addresses_(client, addresses ? addresses : "", error) && zhit_connect_next_(client, error)) {
        return client;
    }
    int number = errno;
    zhit_close(client);
    errno = number;
    return NULL;
}

static inline zhit_client *zhit_open(const char *addresses, const zhit_options *options, zhit_error *error) {
    char text[ZHIT_OPTIONS_SIZE_];
    if (!zhit_format_options_(text, options, error)) {
        return NULL;
    }
    return zhit_open_with_text_(addresses, text, error);
}

static inline zhit_client *zhit_connect_with(const char *addresses, const zhit_options *options) {
    return zhit_open(addresses, options, NULL);
}

static inline zhit_client *zhit_connect(const char *addresses, const char *options) {
    return zhit_open_with_text_(addresses, options, NULL);
}

static inline const char *zhit_key(zhit_client *client) {
    const char *key = client->shared->key;
    return *key ? key : NULL;
}

static inline void zhit_close(zhit_client *client) {
    if (!client) {
        return;
    }
    if (client->fd != ZHIT_NO_FD_) {
        if (client->owner == zhit_process_()) {
            if (!client->shared->has_greeted) {
                zhit_send_options_(client, 0); /* they may end or renew a session */
            }
            zhit_shut_down_(client->fd);
        }
        zhit_close_socket_(client->fd);
    }
    while (client->replies) {
        zhit_reply_ *reply = client->replies;
        client->replies = reply->next;
        free(reply->body);
        free(reply);
    }
    zhit_free_shared_(client->shared);
    free(client->end_body);
    free(client->options);
    free(client->addresses);
    free(client);
}
