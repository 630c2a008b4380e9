/* Returns zeros in memory that forked processes share, or 0. */
static inline zhit_turn_ *zhit_new_turn_(void) {
#ifdef MAP_ANONYMOUS
    void *memory = mmap(0, sizeof(zhit_turn_), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
#else /* with -std=c99 or -std=c11 */
    int zeros = open("/dev/zero", O_RDWR);
    void *memory = zeros < 0 ? MAP_FAILED : mmap(0, sizeof(zhit_turn_), PROT_READ | PROT_WRITE, MAP_SHARED, zeros, 0);
    if (zeros >= 0) {
        close(zeros);
    }
#endif
    return memory == MAP_FAILED ? 0 : (zhit_turn_ *)memory;
}

static inline zhit_client *zhit_connect(const char *path, const char *options) {
    int fd = zhit_socket_(path, 0);
    zhit_client *client = fd < 0 ? 0 : (zhit_client *)calloc(1, sizeof *client);
    if (!client) {
        if (fd >= 0) {
            close(fd);
        }
        return 0;
    }
    client->fd = fd;
    client->out_size = ZHIT_PIECE_;
    if (options) {
        zhit_add_text_(client, 0, options);
        zhit_send_frame_(client, 'H', 0, 0);
    }
    client->turn = zhit_new_turn_();
    if (!client->turn) {
        close(fd);
        free(client);
        return 0;
    }
    return client;
}

/* Copies a label, with a space for each control character. Cuts a long one between two characters of UTF-8. */
static inline void zhit_clean_label_(char to[ZHIT_OPTION_MAX_ + 1], const char *label) {
    const unsigned char *from = (const unsigned char *)label;
    size_t length = 0;
    while (*from) {
        size_t size = 1;
        while (size < 4 && *from >= 0xc0 && (from[size] & 0xc0) == 0x80) {
            size++;
        }
        int is_control = *from < 0x20 || *from == 0x7f || (size == 2 && *from == 0xc2 && from[1] < 0xa0);
        size_t needed = is_control ? 1 : size;
        if (length + needed > ZHIT_OPTION_MAX_) {
            break;
        }
        memcpy(to + length, is_control ? " " : (const char *)from, needed);
        length += needed;
        from += size;
    }
    to[length] = 0;
}

static inline zhit_client *zhit_connect_with(const char *path, const zhit_options *options) {
    zhit_options known;
    memset(&known, 0, sizeof known);
    if (options) {
        memcpy(&known, options, options->size > 0 && options->size < sizeof known ? options->size : sizeof known);
    }
    char label[ZHIT_OPTION_MAX_ + 1], text[6 * (sizeof "timeout=\n" + ZHIT_OPTION_MAX_)];
    zhit_clean_label_(label, known.label ? known.label : "");
    const char *lines[6][2] = {{"label", label},   {"pool", known.pool}, {"ttl", known.ttl},
                               {"hit", known.hit}, {"wait", known.wait}, {"timeout", known.timeout}};
    size_t length = 0;
    for (int i = 0; i < 6; i++) {
        const char *value = lines[i][1];
        if (!value || !*value) {
            continue;
        }
        if (strlen(value) > ZHIT_OPTION_MAX_ || strpbrk(value, "\r\n")) {
            errno = EINVAL;
            return 0;
        }
        length += (size_t)snprintf(text + length, sizeof text - length, "%s=%s\n", lines[i][0], value);
    }
    return zhit_connect(path, length > 0 ? text : 0);
}

/* Returns the place for the replies of this thread, or 0 without memory. Other threads may still read theirs. */
static inline zhit_reply_ *zhit_own_reply_(zhit_client *client) {
    zhit_reply_ *reply = client->replies;
    while (reply && !pthread_equal(reply->thread, pthread_self())) {
        reply = reply->next;
    }
    if (reply || !(reply = (zhit_reply_ *)calloc(1, sizeof *reply))) {
        return reply;
    }
    reply->thread = pthread_self();
    reply->next = client->replies;
    return client->replies = reply;
}

/* Sends a request, and reads its reply. The caller has the turn. */
static inline zhit_answer zhit_exchange_(zhit_client *client, zhit_reply_ *reply, const void *request, size_t length) {
    zhit_answer *answer = &client->answer;
    if (answer->outcome == ZHIT_BUSY || answer->outcome == ZHIT_LOST) {
        return *answer;
    }
    answer->answered = client->turn->answered;
    struct pollfd connection = {client->fd, 0, 0};
    int has_ended = poll(&connection, 1, 0) > 0; /* then this request does not run */
    int is_short = length < ZHIT_PIECE_ && zhit_write(client, request, length) == 0;
    zhit_send_frame_(client, 'E', (const char *)request, is_short ? 0 : length);
    client->last_type = 0;
    client->body = 0;
    client->size = 0;
    const char *body = zhit_read_all(client, &answer->length);
    if (!body) {
        shutdown(client->fd, SHUT_RDWR); /* otherwise both ends could wait for each other forever */
    }
    zhit_send_(client, 0); /* the reply can arrive before the whole request is sent */
    free(reply->body);     /* only now, because the last reply may contain this request */
    reply->body = client->body;
    size_t numbers = client->last_type == 'X' ? 20 : client->last_type == 'F' ? 4 : 0;
    answer->may_have_run = client->turn->answered + !has_ended;
    if (!body || answer->length < numbers) {
        answer->outcome = ZHIT_LOST;
        answer->code = 6;
        answer->text = "the connection ended, or the reply is too long";
        answer->length = strlen(answer->text);
        return *answer;
    }
    answer->text = body + numbers;
    answer->length -= numbers;
    answer->code = numbers ? (uint32_t)zhit_get_number_(body, 4) : 0;
    answer->outcome = numbers == 0 ? ZHIT_ANSWERED : ZHIT_FAILED;
    answer->answered = numbers == 20 ? zhit_get_number_(body + 4, 8) : answer->may_have_run;
    if (numbers < 20) {
        client->turn->answered = answer->answered;
        return *answer;
    }
    answer->outcome = answer->code == 4 || answer->code == 5 ? ZHIT_BUSY : ZHIT_LOST;
    answer->may_have_run = zhit_get_number_(body + 12, 8);
    return *answer;
}

static inline zhit_answer zhit_ask(zhit_client *client, const void *request, size_t length) {
    static const char refusal[] =
        "cannot send the request: another thread or process waits for a reply of this Hit; give each its own Hit";
    zhit_answer answer = {ZHIT_FAILED, 126, refusal, sizeof refusal - 1, 0, 0};
    if (__atomic_exchange_n(&client->turn->is_taken, 1, __ATOMIC_ACQUIRE)) {
        return answer;
    }
    zhit_reply_ *reply = zhit_own_reply_(client);
    if (reply) {
        answer = zhit_exchange_(client, reply, request, length);
    } else {
        answer.text = "cannot send the request: out of memory";
        answer.length = strlen(answer.text);
    }
    __atomic_store_n(&client->turn->is_taken, 0, __ATOMIC_RELEASE);
    return answer;
}

static inline void zhit_close(zhit_client *client) {
    munmap(client->turn, sizeof *client->turn);
    shutdown(client->fd, SHUT_RDWR);
    close(client->fd); /* shutdown: a child process may have inherited the socket */
    for (zhit_reply_ *reply = client->replies, *next; reply; reply = next) {
        next = reply->next;
        free(reply->body);
        free(reply);
    }
    free(client);
}
