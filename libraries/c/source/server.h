/* Sends the unsent bytes: all of them, or with MSG_DONTWAIT as many as the socket takes at once. */
static inline void zhit_send_(zhit_hit *hit, int flags) {
    if (hit->is_output_closed) {
        hit->unsent_length = 0;
    }
    while (hit->unsent_length > 0) {
        ssize_t count = send(hit->fd, hit->unsent, hit->unsent_length, flags | MSG_NOSIGNAL);
        if (count < 0 && errno == EINTR) {
            continue;
        }
        if (count < 0 && errno == EAGAIN) {
            return;
        }
        if (count < 0) {
            hit->is_output_closed = 1;
        }
        hit->unsent += count;
        hit->unsent_length -= count < 0 ? hit->unsent_length : (size_t)count;
    }
}

/* Sends a frame with the collected bytes and `more`, which may stay unsent for a while. If this is too long for a
   frame, the length says so, and the other end refuses the frame. */
static inline void zhit_send_frame_(zhit_hit *hit, char type, const char *more, size_t length) {
    hit->out[0] = type;
    zhit_put_number_(hit->out + 1, hit->out_length + length < UINT32_MAX ? hit->out_length + length : UINT32_MAX, 4);
    hit->unsent = hit->out;
    hit->unsent_length = 5 + hit->out_length;
    if (hit->slot) {
        zhit_send_lent_(hit, type == 'E' || type == 'F');
    }
    zhit_send_(hit, 0);
    hit->unsent = more;
    hit->unsent_length = length;
    hit->out_length = 0;
}

/* Adds a text to the first `size` bytes of `out`. A text that does not fit is cut off. */
static inline void zhit_add_text_(zhit_hit *hit, size_t size, const char *text) {
    size_t length = strlen(text) < hit->out_size - size ? strlen(text) : hit->out_size - size;
    memcpy(hit->out + 5 + size, text, length);
    hit->out_length = size + length;
}

/* Receives up to `size` bytes, and sends unsent ones meanwhile. Returns 0 at the end of the input; with MSG_DONTWAIT
   also if no byte has arrived yet. */
static inline size_t zhit_receive_(zhit_hit *hit, char *to, size_t size, int flags) {
    while (hit->in_start == hit->in_end && !hit->is_input_closed) {
        struct pollfd ready = {hit->fd, POLLIN | POLLOUT, 0};
        zhit_send_(hit, MSG_DONTWAIT);
        if (hit->unsent_length > 0 && (poll(&ready, 1, -1) < 0 || !(ready.revents & ~POLLOUT))) {
            continue;
        }
        size_t most = hit->options_left ? hit->options_left : sizeof hit->in;
        ssize_t count =
            zhit_may_get_offer_(hit) ? zhit_receive_offer_(hit, most, flags) : recv(hit->fd, hit->in, most, flags);
        if (count < 0 && errno == EAGAIN) {
            return 0;
        }
        hit->is_input_closed = count == 0 || (count < 0 && errno != EINTR);
        hit->in_start = 0;
        hit->in_end = count > 0 ? (size_t)count : 0;
        if (hit->options_left) {
            hit->options_left -= hit->in_end;
        }
        if (hit->slot) {
            ZHIT_ADD_(&hit->slot->in, hit->in_end);
        }
    }
    size_t count = hit->in_end - hit->in_start < size ? hit->in_end - hit->in_start : size;
    memcpy(to, hit->in + hit->in_start, count);
    hit->in_start += count;
    return count;
}

/* Receives `size` bytes. Returns 0 if the input ends before. */
static inline int zhit_receive_all_(zhit_hit *hit, char *to, size_t size) {
    size_t done = 0;
    for (size_t count = 1; done < size && count > 0; done += count) {
        count = zhit_receive_(hit, to + done, size - done, 0);
    }
    return done == size;
}

/* Receives `count` bytes behind the first `length` ones of `body`, and adds a 0 byte. Returns 0 on failure. Does not
 * change `length`. */
static inline int zhit_receive_body_(zhit_hit *hit, size_t count) {
    size_t wanted = hit->length + count + 1;
    if (count >= ZHIT_BODY_MAX - hit->length) {
        return 0;
    }
    if (wanted > hit->size) {
        char *larger = (char *)realloc(hit->body, 2 * wanted);
        if (!larger) {
            return 0;
        }
        hit->body = larger;
        hit->size = 2 * wanted;
    }
    hit->body[wanted - 1] = 0;
    return zhit_receive_all_(hit, hit->body + hit->length, count);
}

/* Answers a broadcast if the server has no function for it. */
static inline void zhit_no_broadcast_(void *context, zhit_hit *hit) {
    (void)context;
    zhit_fail(hit, 126, "this server has no function for broadcasts");
}

/* Takes the options of a connection, one on each line of `body`. The thread gets the name of its slot, for debuggers
 * and `top`. */
static inline void zhit_take_options_(zhit_hit *hit) {
    for (char *line = hit->body, *next; line; line = next) {
        next = strchr(line, '\n');
        if (next) {
            *next++ = 0;
        }
        if (!strncmp(line, "slot=", 5)) {
            const char *slash = strchr(line, '/');
            size_t number = slash ? strtoul(slash + 1, 0, 10) : 0;
            prctl(PR_SET_NAME, line + 5, 0, 0, 0);
            if (number > 0 && number < hit->slot_count) {
                hit->own = hit->slots + number;
                ZHIT_STORE_(&hit->own->thread, (uint64_t)pthread_self());
            }
        }
        if (strncmp(line, "broadcast=", 10)) {
            continue;
        }
        hit->is_broadcast = 1;
        hit->server.open = 0;
        hit->server.close = 0;
        hit->server.call = hit->server.broadcast ? hit->server.broadcast : zhit_no_broadcast_;
    }
}

/* Reads the head of the next frame. Frames other than requests and replies are read as a whole. */
static inline void zhit_next_frame_(zhit_hit *hit) {
    char head[5];
    if (!zhit_receive_all_(hit, head, 5)) {
        hit->is_input_closed = 1;
        return;
    }
    if (hit->slot && (hit->word & 7) == ZHIT_READ_) {
        ZHIT_ADD_(&hit->slot->in, (uint64_t)-5); /* only the bytes of the request count */
    }
    size_t length = (size_t)zhit_get_number_(head + 1, 4);
    int ends_reply = !hit->server.call && (head[0] == 'F' || head[0] == 'X');
    if (ends_reply) {
        hit->length = 0; /* an error makes the earlier part of the reply invalid */
    }
    if (hit->slot && !hit->is_answered && ((head[0] != 'D' && head[0] != 'E') || length > INT32_MAX)) {
        zhit_give_back_(hit, head);
        return;
    }
    if (ends_reply || head[0] == 'E') {
        hit->last_type = head[0];
    }
    if (ends_reply || head[0] == 'E' || head[0] == 'D') {
        hit->frame_left = length;
    } else if (!zhit_receive_body_(hit, length)) {
        hit->is_input_closed = 1;
    } else if (head[0] == 'H' && hit->server.call && hit->request == 0) {
        zhit_take_options_(hit);
    } else if (head[0] == 'L' && length == 12 && zhit_may_get_offer_(hit)) {
        zhit_take_(hit);
    }
}

/* Returns how many bytes of the current frame are left, or else of the next one. 0: the request or reply has ended, or
 * the input has. */
static inline size_t zhit_frame_left_(zhit_hit *hit) {
    while (hit->frame_left == 0 && !hit->last_type && !hit->is_input_closed) {
        zhit_next_frame_(hit);
    }
    return hit->is_input_closed ? 0 : (size_t)hit->frame_left;
}

static inline ssize_t zhit_read(zhit_hit *hit, void *bytes, size_t size) {
    size_t left = zhit_frame_left_(hit), count = 0;
    if (left > 0 && size > 0) {
        count = zhit_receive_(hit, (char *)bytes, size < left ? size : left, 0);
    }
    hit->frame_left -= count;
    zhit_complete_(hit);
    return hit->is_input_closed && !zhit_is_read_(hit) ? -1 : (ssize_t)count;
}

static inline char *zhit_read_all(zhit_hit *hit, size_t *length) {
    int is_complete = 1;
    hit->length = 0;
    for (size_t left; is_complete && (left = zhit_frame_left_(hit)) > 0;) {
        is_complete = zhit_receive_body_(hit, left);
        if (is_complete) {
            hit->length += left;
            hit->frame_left = 0;
        } /* otherwise zhit_thread_ reads and discards the rest */
    }
    if (length) {
        *length = hit->length;
    }
    zhit_complete_(hit);
    if (is_complete && (!hit->is_input_closed || zhit_is_read_(hit)) && zhit_receive_body_(hit, 0)) {
        return hit->body;
    }
    if (hit->server.call) {
        zhit_fail(hit, 1, "the request is too long for this server");
    }
    return 0;
}

static inline int zhit_write(zhit_hit *hit, const void *bytes, size_t length) {
    for (const char *from = (const char *)bytes;
         length > 0 && !hit->is_output_closed && !hit->has_failed && !hit->is_cancelled;) {
        size_t room = hit->out_size - hit->out_length, count = length < room ? length : room;
        memcpy(hit->out + 5 + hit->out_length, from, count);
        hit->out_length += count;
        from += count;
        length -= count;
        if (hit->out_length == hit->out_size && !zhit_cancelled(hit)) {
            zhit_send_frame_(hit, 'D', 0, 0);
        }
    }
    return hit->is_output_closed || hit->has_failed || hit->is_cancelled ? -1 : 0;
}

static inline void zhit_fail(zhit_hit *hit, uint32_t code, const char *text) {
    if (hit->has_failed) {
        return;
    }
    hit->has_failed = 1;
    zhit_put_number_(hit->out + 5, code ? code : 1, 4);
    zhit_add_text_(hit, 4, *text ? text : "the request has failed");
    size_t length = ZHIT_FAILURE_MAX_;
    if (hit->out_length <= 4 + length) {
        return;
    }
    while (length > ZHIT_FAILURE_MAX_ - 3 && (text[length] & 0xc0) == 0x80) {
        length--; /* not within a character */
    }
    hit->out_length = 4 + length;
}

static inline void zhit_progress(zhit_hit *hit, uint64_t done, uint64_t total, const char *text) {
    if (hit->has_failed) {
        return;
    }
    if (hit->out_length > 0) {
        zhit_send_frame_(hit, 'D', 0, 0);
    }
    zhit_put_number_(hit->out + 5, done, 8);
    zhit_put_number_(hit->out + 13, total, 8);
    zhit_add_text_(hit, 16, text);
    if (hit->slot) {
        uint64_t words[sizeof hit->slot->text / 8] = {0};
        strncat((char *)words, text, sizeof words - 1);
        for (size_t i = 0; i < sizeof words / 8; i++) {
            ZHIT_STORE_(&hit->slot->text[i], words[i]);
        }
        ZHIT_STORE_(&hit->slot->done, done);
        ZHIT_STORE_(&hit->slot->total, total);
        ZHIT_ADD_(&hit->slot->reports, 1);
    }
    zhit_send_frame_(hit, 'P', 0, 0);
}

static inline int zhit_cancelled(zhit_hit *hit) {
    char type, rest[4];
    struct pollfd end = {hit->fd, POLLIN, 0};
    /* Only the worker reads what a client sends during a call. */
    if (hit->slot && poll(&end, 1, 0) > 0 && zhit_is_read_(hit) &&
        recv(hit->fd, &type, 1, MSG_PEEK | MSG_DONTWAIT) > 0) {
        zhit_give_back_(hit, 0);
    }
    if (hit->slot && zhit_step_(hit, 0, hit->word & 7)) {
        return hit->is_output_closed |= (end.revents & (POLLHUP | POLLERR)) != 0;
    }
    while (zhit_is_read_(hit) && !hit->is_cancelled && zhit_receive_(hit, &type, 1, MSG_DONTWAIT)) {
        if (type == 'D' || type == 'E') {
            hit->in_start--;
            return 0;
        } /* this is the next request */
        uint64_t number = 0, left = zhit_receive_all_(hit, rest, 4) ? zhit_get_number_(rest, 4) : 0;
        for (; left > 0 && zhit_receive_all_(hit, rest, 1); left--) {
            number = number << 8 | (unsigned char)rest[0];
        }
        hit->is_cancelled = type == 'C' && left == 0 && number == hit->request;
    }
    /* A client that only sends no more requests still waits for this reply. */
    end.fd = hit->fd;
    end.events = 0;
    if (hit->is_input_closed && (!zhit_is_read_(hit) || poll(&end, 1, 0) > 0)) {
        hit->is_output_closed = 1;
    }
    return hit->is_cancelled || hit->is_output_closed;
}

/* Begins a request. Returns 0 if the Hit is over, or if the worker will send the request again. */
static inline int zhit_begin_(zhit_hit *hit) {
    zhit_slot_ *slot = hit->slot;
    size_t unread = hit->in_end - hit->in_start;
    hit->request++;
    if (!slot) {
        return 1;
    }
    ZHIT_STORE_(&slot->began, zhit_now_());
    ZHIT_STORE_(&slot->in, unread);
    ZHIT_STORE_(&slot->out, 0);
    ZHIT_STORE_(&slot->done, 0);
    ZHIT_STORE_(&slot->total, 0);
    if (hit->last_type && unread > hit->frame_left) {
        zhit_give_back_(hit, 0); /* the client has sent more than this request */
    } else {
        size_t copied = hit->copied;
        int begins =
            zhit_step_(hit, 1, !copied && hit->last_type && unread == hit->frame_left ? ZHIT_RUN_ : ZHIT_READ_);
        hit->copied = 0;
        /* `out` is still empty, and so a place for bytes that are in `in` already. If they have gone, another process
         * has this request. */
        if (begins && copied) {
            if (recv(hit->fd, hit->out, copied, MSG_DONTWAIT) != (ssize_t)copied) {
                zhit_leave_(hit, 1);
            }
            begins = hit->slot && zhit_step_(hit, 0, ZHIT_RUN_);
        }
        if (begins) {
            return 1;
        }
        hit->in_start = hit->in_end = 0;
        hit->frame_left = 0;
        hit->last_type = 0; /* if the worker has it, it sends the request again */
    }
    hit->request--;
    return 0;
}

/* Sends the end of the reply. For a log of requests, the memory gets a line, unless the worker has carried the reply,
 * and so knows it. */
static inline void zhit_finish_(zhit_hit *hit) {
    zhit_slot_ *slot = hit->slot;
    uint64_t code = hit->has_failed ? zhit_get_number_(hit->out + 5, 4) : 0;
    if (slot) {
        ZHIT_STORE_(&slot->ended, zhit_now_());
    }
    hit->is_answered =
        !hit->is_input_closed || zhit_is_read_(hit); /* otherwise the client has left in the middle of the request */
    if (hit->is_answered) {
        zhit_send_frame_(hit, hit->has_failed ? 'F' : 'E', 0, 0);
    }
    if (!hit->slot || !hit->is_answered) {
        return;
    }
    uint64_t in = ZHIT_LOAD_(&slot->in), out = ZHIT_LOAD_(&slot->out), finished = ZHIT_LOAD_(&slot->finished);
    uint64_t line[6] = {hit->word, ZHIT_LOAD_(&slot->began), ZHIT_LOAD_(&slot->ended), in, out, code};
    for (int i = 0; i < 6; i++) {
        ZHIT_STORE_(&slot->requests[finished % 64][i], line[i]);
    }
    ZHIT_ADD_(&slot->all_in, in);
    ZHIT_ADD_(&slot->all_out, out);
    ZHIT_ADD_(&slot->failed, (uint64_t)(code != 0));
    ZHIT_STORE_(&slot->finished, finished + 1);
}

/* The first request stays in the socket until `open` has returned. If the server dies before, the worker then knows
   that nothing ran. But options with an offer must be read in one call, because only then the kernel stops behind the
   offer. */
static inline void zhit_find_options_(zhit_hit *hit) {
    ssize_t count;
    while ((count = recvfrom(hit->fd, hit->in, 256, MSG_PEEK, 0, 0)) < 0 && errno == EINTR) {
    }
    size_t size = count >= 5 && hit->in[0] == 'H' ? 5 + (size_t)zhit_get_number_(hit->in + 1, 4) : 0;
    if (size > 0 && size < (size_t)count && hit->in[size] != 'L') {
        hit->options_left = size;
    }
}

static inline void *zhit_thread_(void *argument) {
    zhit_hit *hit = (zhit_hit *)argument;
    while ((hit->fd = accept(hit->listener, 0, 0)) < 0) {
        if (errno != EINTR) {
            perror("cannot accept a connection");
            poll(0, 0, 100);
        } /* too many open files? */
    }
    sem_post(hit->accepted);
    fcntl(hit->fd, F_SETFD, FD_CLOEXEC);
    zhit_find_options_(hit);
    zhit_next_frame_(hit);               /* the options. A client without zhit may begin with its first request */
    int is_probe = hit->is_input_closed; /* zhit only checks whether the server accepts connections */
    void *state = hit->server.open && !is_probe ? hit->server.open(hit->server.context) : hit->server.context;
    for (char rest[4096]; zhit_frame_left_(hit) > 0 || !hit->is_input_closed;) {
        if (!zhit_begin_(hit)) {
            continue;
        }
        hit->server.call(state, hit);
        if (hit->is_cancelled) {
            zhit_fail(hit, 125, "cancelled"); /* the reply may be incomplete */
        }
        zhit_finish_(hit);
        while (zhit_read(hit, rest, sizeof rest) > 0) {
        }
        hit->last_type = 0;
        hit->length = hit->out_length = 0;
        hit->is_cancelled = hit->has_failed = hit->is_answered = 0;
    }
    if (hit->slot && (hit->word & 7) == ZHIT_READ_) {
        zhit_give_back_(hit, 0); /* the client has sent only a part of a request */
    }
    int is_finished = hit->slot && zhit_step_(hit, 0, ZHIT_OVER_);
    if (is_finished) {
        shutdown(hit->fd, SHUT_RDWR);
        zhit_leave_(hit, 1);
    }
    if (hit->server.close && !is_probe) {
        hit->server.close(state);
    }
    uint64_t self = (uint64_t)pthread_self(); /* after a hang, the slot may have another thread already */
    if (hit->own) {
        (void)ZHIT_SWAP_(&hit->own->thread, &self, 0);
    }
    if (hit->offered >= 0) {
        close(hit->offered);
    }
    free(hit->body);
    const char finished[6] = {'L', 0, 0, 0, 1, ZHIT_OVER_}; /* tells the worker that the loan has ended in order */
    if (is_finished) {
        zhit_send_line_(hit, finished, sizeof finished);
    }
    shutdown(hit->fd, SHUT_RDWR); /* also ends the connection if a child process has inherited it */
    close(hit->fd);
    free(hit);
    return 0;
}

/* Returns a socket that listens at `path`, or is connected to it. Returns -1 and sets errno on failure. */
static inline int zhit_socket_(const char *path, int listens) {
    struct sockaddr_un address = {AF_UNIX, {0}};
    const struct sockaddr *where = (const struct sockaddr *)(const void *)&address;
    size_t length = strlen(path);
    errno = ENAMETOOLONG; /* for a path that is too long; otherwise socket(2) sets errno */
    int fd = length < sizeof address.sun_path ? socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0) : -1;
    if (fd < 0) {
        return -1;
    }
    memcpy(address.sun_path, path, length);
    if (listens ? !bind(fd, where, sizeof address) && !listen(fd, 1024) : !connect(fd, where, sizeof address)) {
        return fd;
    }
    close(fd);
    return -1;
}

/* Whether the socket from zhit is for this process, or for the debugger that has started it. */
static inline int zhit_has_socket_(void) {
    const char *pid = getenv("LISTEN_PID");
    long tracer = 0;
    FILE *status = fopen("/proc/self/status", "r");
    for (char line[128]; status && !tracer && fgets(line, sizeof line, status);) {
        if (!strncmp(line, "TracerPid:", 10)) {
            tracer = atol(line + 10);
        }
    }
    if (status) {
        fclose(status);
    }
    return pid && (atol(pid) == (long)getpid() || (tracer > 0 && atol(pid) == tracer));
}

static inline int zhit_serve(const zhit_server *server, const char *path) {
    int listener = path ? zhit_socket_(path, 1) : zhit_has_socket_() ? 3 : -1;
    if (listener < 0) {
        if (path) {
            fprintf(stderr, "cannot listen on %s: %s\n", path, strerror(errno));
        } else {
            fprintf(
                stderr,
                "cannot serve: there is no socket from zhit; start this program with: zhit worker --server -- PROGRAM; "
                "a script must start it with exec\n");
        }
        return 1;
    }
    if (!path && !freopen("/dev/null", "r", stdin)) {
        perror("/dev/null"); /* stdin is the same socket, and child processes would inherit it */
    }
    size_t slot_count = 0;
    zhit_slot_ *slots = path ? 0 : zhit_lend_(&slot_count);
    sem_t accepted;
    sem_init(&accepted, 0, 0);
    /* One thread always waits for the next Hit, so that no page waits for the start of a thread. */
    for (fcntl(listener, F_SETFD, FD_CLOEXEC);;) {
        pthread_t thread;
        zhit_hit *hit;
        /* Without memory or threads, clients wait until some have ended. */
        while (!(hit = (zhit_hit *)calloc(1, sizeof *hit))) {
            perror("cannot wait for a Hit");
            poll(0, 0, 100);
        }
        hit->listener = listener;
        hit->accepted = &accepted;
        hit->offered = -1;
        hit->out_size = ZHIT_PIECE_;
        hit->slots = slots;
        hit->slot_count = slot_count;
        memcpy(&hit->server, server, server->size > 0 && server->size < sizeof *server ? server->size : sizeof *server);
        while ((errno = pthread_create(&thread, 0, zhit_thread_, hit)) != 0) {
            perror("cannot start a thread");
            poll(0, 0, 100);
        }
        pthread_detach(thread);
        while (sem_wait(&accepted)) {
        } /* a signal can interrupt it */
    }
}
