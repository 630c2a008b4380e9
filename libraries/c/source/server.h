/* The server: one thread reads the requests of its Hit, calls the user's functions, and writes the replies. */

/** Sends a frame with the collected bytes, and with `length` further ones. */
static inline void zhit_send_with_(zhit_hit *hit, char type, const char *more, size_t length) {
    zhit_halt_if_crashed_(hit);
    zhit_put_head_(hit->out, type, hit->out_length + length);
    if (!zhit_send_lent_(hit, more, length) && !hit->is_output_closed) {
        hit->is_output_closed =
            !zhit_send_all_(hit->fd, hit->out, ZHIT_HEAD_ + hit->out_length) || !zhit_send_all_(hit->fd, more, length);
    }
    hit->out_length = 0;
}

static inline void zhit_send_frame_(zhit_hit *hit, char type) {
    zhit_send_with_(hit, type, NULL, 0);
}

/** Returns how many bytes of a text fit into `most` bytes. Never cuts a character of UTF-8. */
static inline size_t zhit_fit_text_(const char *text, size_t most) {
    size_t length = zhit_min_(strlen(text), most);
    for (int i = 0; i < 3 && length > 0 && (text[length] & 0xc0) == 0x80; i++) {
        length--;
    }
    return length;
}

/** Adds at most `most` bytes of a text behind the first `size` bytes of `out`. */
static inline void zhit_add_text_(zhit_hit *hit, size_t size, const char *text, size_t most) {
    size_t length = zhit_fit_text_(text, zhit_min_(most, hit->out_size - size));
    memcpy(hit->out + ZHIT_HEAD_ + size, text, length);
    hit->out_length = size + length;
}

/** Fills the empty `in` from the socket. It stays empty at the end of the input, or if no byte has arrived. */
static inline void zhit_fill_input_(zhit_hit *hit, int may_wait) {
    if (hit->is_idle && !zhit_await_input_(hit->service, hit->fd, -1)) {
        hit->is_input_closed = 1;
        return;
    }
    size_t most = hit->options_left ? hit->options_left : sizeof hit->in;
    ssize_t received = zhit_may_get_offer_(hit) ? zhit_receive_offer_(hit, most, may_wait)
                                                : zhit_receive_some_(hit->fd, hit->in, most, may_wait);
    if (received == ZHIT_WOULD_WAIT_) {
        return;
    }
    hit->is_input_closed = received <= 0;
    hit->in_start = 0;
    hit->in_end = received > 0 ? (size_t)received : 0;
    if (hit->options_left) {
        hit->options_left -= hit->in_end;
    }
    zhit_count_input_(hit, hit->in_end);
}

/** Receives up to `size` bytes. Returns 0 at the end of the input; unless `may_wait`, also if no byte has arrived. */
static inline size_t zhit_receive_(zhit_hit *hit, char *to, size_t size, int may_wait) {
    if (hit->in_start == hit->in_end && !hit->is_input_closed) {
        if (hit->reads_much && hit->is_long_frame && !hit->ahead) {
            ssize_t received = zhit_receive_some_(hit->fd, to, size, 1);
            hit->is_input_closed = received <= 0;
            size = received > 0 ? (size_t)received : 0;
            zhit_count_input_(hit, size);
            return size;
        }
        zhit_lock_input_(hit);
        if (!zhit_take_read_ahead_(hit)) {
            zhit_fill_input_(hit, may_wait);
        }
        zhit_unlock_input_(hit);
    }
    size_t count = zhit_min_(hit->in_end - hit->in_start, size);
    memcpy(to, hit->in + hit->in_start, count);
    hit->in_start += count;
    return count;
}

/** Receives `size` bytes. Returns 0 if the input ends before. */
static inline int zhit_receive_all_(zhit_hit *hit, char *to, size_t size) {
    for (size_t done = 0; done < size;) {
        size_t count = zhit_receive_(hit, to + done, size - done, 1);
        if (count == 0) {
            return 0;
        }
        done += count;
    }
    return 1;
}

/** Receives `count` bytes behind the first `length` ones of `body`, and adds a 0 byte. Returns 0 on failure. */
static inline int zhit_receive_body_(zhit_hit *hit, size_t count) {
    if (!zhit_reserve_(&hit->body, &hit->size, hit->length + count + 1)) {
        return 0;
    }
    hit->body[hit->length + count] = 0;
    return zhit_receive_all_(hit, hit->body + hit->length, count);
}

/** Answers a broadcast if the server has no function for it. */
static inline void zhit_no_broadcast_(void *context, zhit_hit *hit) {
    (void)context;
    zhit_fail(hit, 126, "this server has no function for broadcasts");
}

/** Takes the label of the page whose requests follow. */
static inline void zhit_take_label_(zhit_hit *hit, const char *label) {
    size_t length = zhit_fit_text_(label, sizeof hit->label - 1);
    memcpy(hit->label, label, length);
    hit->label[length] = 0;
}

static inline const char *zhit_label(const zhit_hit *hit) {
    return hit->label;
}

/** Takes the options of a connection, one on each line of `body`. */
static inline void zhit_take_options_(zhit_hit *hit) {
    for (char *line = hit->body, *next; line; line = next) {
        next = strchr(line, '\n');
        if (next) {
            *next++ = 0;
        }
        if (strncmp(line, "slot=", 5) == 0) {
            hit->slot_name = line + 5;
        } else if (strncmp(line, "label=", 6) == 0) {
            zhit_take_label_(hit, line + 6);
        } else if (strcmp(line, "announce=1") == 0) {
            hit->must_announce = 1;
        } else if (strncmp(line, "broadcast=", 10) == 0) {
            hit->is_broadcast = 1;
            hit->server.open = NULL;
            hit->server.close = NULL;
            hit->server.call = hit->server.broadcast ? hit->server.broadcast : zhit_no_broadcast_;
        }
    }
}

/**
 * Reads the head of the next frame. Frames that are no part of a request are read as a whole. Only the first frame of
 * the server's own connection can have options: later ones could replace `close` after `open` has run.
 */
static inline void zhit_next_frame_(zhit_hit *hit, int is_first) {
    char head[ZHIT_HEAD_];
    if (!zhit_receive_all_(hit, head, sizeof head)) {
        hit->is_input_closed = 1;
        return;
    }
    if (zhit_refuses_frame_(hit, head)) {
        return;
    }
    char type = head[0];
    size_t length = (size_t)zhit_get_number_(head + 1, 4);
    if (length > zhit_frame_max_(type) || (!zhit_is_body_(type) && !zhit_receive_body_(hit, length))) {
        hit->is_input_closed = 1;
        hit->in_start = hit->in_end;
    } else if (zhit_is_body_(type)) {
        hit->frame_left = length;
        hit->is_long_frame = length >= ZHIT_DIRECT_;
        hit->last_type = type == 'E' ? 'E' : 0;
    } else if (type == 'H' && is_first) {
        zhit_take_options_(hit);
    } else if (type == 'N') {
        zhit_take_label_(hit, hit->body + hit->length);
    } else if (type == 'L' && length == 12 && zhit_may_get_offer_(hit)) {
        zhit_take_(hit);
    }
}

/** Returns how many bytes of the current or the next frame are left. 0: the request or the input has ended. */
static inline size_t zhit_frame_left_(zhit_hit *hit) {
    while (hit->frame_left == 0 && !hit->last_type && !hit->is_input_closed) {
        zhit_next_frame_(hit, 0);
    }
    return hit->is_input_closed ? 0 : (size_t)hit->frame_left;
}

/** Whether the client has disconnected in the middle of the request. */
static inline int zhit_is_cut_(const zhit_hit *hit) {
    return hit->is_input_closed && !zhit_is_read_(hit);
}

static inline ssize_t zhit_read(zhit_hit *hit, void *bytes, size_t size) {
    hit->reads_much = size >= ZHIT_DIRECT_;
    size_t count = zhit_min_(zhit_frame_left_(hit), size);
    if (count > 0) {
        count = zhit_receive_(hit, (char *)bytes, count, 1);
    }
    hit->reads_much = 0;
    hit->frame_left -= count;
    zhit_complete_(hit);
    return zhit_is_cut_(hit) ? -1 : (ssize_t)count;
}

/** Collects the rest of the request in `body`. Returns why it cannot, or NULL. */
static inline const char *zhit_collect_(zhit_hit *hit) {
    static const char no_memory[] = "cannot read the request: the server is out of memory";
    hit->length = 0;
    for (size_t left = zhit_frame_left_(hit); left > 0; left = zhit_frame_left_(hit)) {
        if (left > (size_t)(ZHIT_BODY_MAX)-hit->length) {
            fprintf(stderr,
                    "cannot read a request: it has more than %llu bytes; raise ZHIT_BODY_MAX, or use zhit_read\n",
                    (unsigned long long)(ZHIT_BODY_MAX));
            return "the request is too long for this server";
        }
        if (!zhit_receive_body_(hit, left)) {
            return no_memory;
        }
        hit->length += left;
        hit->frame_left = 0;
    }
    return zhit_receive_body_(hit, 0) ? NULL : no_memory;
}

static inline char *zhit_read_all(zhit_hit *hit, size_t *length) {
    const char *failure = zhit_collect_(hit);
    if (length) {
        *length = hit->length;
    }
    zhit_complete_(hit);
    if (zhit_is_cut_(hit)) {
        failure = "the request is incomplete";
    }
    if (failure) {
        zhit_fail(hit, 1, failure); /* zhit_serve_request_ discards the rest */
        return NULL;
    }
    return hit->body;
}

/** Whether further bytes of the reply would reach the client. */
static inline int zhit_may_write_(const zhit_hit *hit) {
    return !hit->is_output_closed && !hit->has_failed && !hit->is_cancelled;
}

/** Sends whole frames from the user's memory, and returns their bytes. The rest waits for the next frame. */
static inline size_t zhit_write_directly_(zhit_hit *hit, const char *from, size_t length) {
    size_t done = 0;
    for (size_t checked = 0; length - done >= hit->out_size && zhit_may_write_(hit);) {
        if (done >= checked) {
            checked = done + ZHIT_LONG_FRAME_;
            if (zhit_cancelled(hit)) {
                break;
            }
        }
        size_t count = hit->slot ? hit->out_size - hit->out_length : zhit_min_(length - done, ZHIT_LONG_FRAME_);
        zhit_send_with_(hit, 'D', from + done, count);
        done += count;
    }
    return done;
}

static inline int zhit_write(zhit_hit *hit, const void *bytes, size_t length) {
    const char *from = (const char *)bytes;
    for (size_t done = zhit_write_directly_(hit, from, length); done < length && zhit_may_write_(hit);) {
        size_t count = zhit_min_(length - done, hit->out_size - hit->out_length);
        memcpy(hit->out + ZHIT_HEAD_ + hit->out_length, from + done, count);
        hit->out_length += count;
        done += count;
        if (hit->out_length == hit->out_size && !zhit_cancelled(hit)) {
            zhit_send_frame_(hit, 'D');
        }
    }
    return zhit_may_write_(hit) ? 0 : -1;
}

static inline void zhit_fail(zhit_hit *hit, uint32_t code, const char *text) {
    if (hit->has_failed) {
        return;
    }
    hit->has_failed = 1;
    zhit_put_number_(hit->out + ZHIT_HEAD_, code ? code : 1, 4);
    text = text && *text ? text : "the request has failed";
    zhit_add_text_(hit, 4, text, ZHIT_FAILURE_MAX_);
    zhit_share_failure_(hit, text);
}

static inline void zhit_progress(zhit_hit *hit, uint64_t done, uint64_t total, const char *text) {
    if (hit->has_failed) {
        return;
    }
    if (!text) {
        text = "";
    }
    if (hit->out_length > 0) {
        zhit_send_frame_(hit, 'D');
    }
    zhit_put_number_(hit->out + ZHIT_HEAD_, done, 8);
    zhit_put_number_(hit->out + ZHIT_HEAD_ + 8, total, 8);
    zhit_add_text_(hit, 16, text, ZHIT_CONTROL_MAX_);
    zhit_share_progress_(hit, done, total, text);
    zhit_send_frame_(hit, 'P');
}

/** Reads the rest of a frame that arrives during a call. Returns whether it cancels the current request. */
static inline int zhit_read_cancel_(zhit_hit *hit, char type) {
    char bytes[4];
    uint64_t number = 0;
    uint64_t left = zhit_receive_all_(hit, bytes, 4) ? zhit_get_number_(bytes, 4) : 0;
    for (; left > 0 && zhit_receive_all_(hit, bytes, 1); left--) {
        number = number << 8 | (unsigned char)bytes[0];
    }
    return type == 'C' && left == 0 && number == hit->request;
}

static inline int zhit_cancelled(zhit_hit *hit) {
    if (zhit_watch_loan_(hit)) {
        return hit->is_output_closed;
    }
    char type;
    while (zhit_is_read_(hit) && !hit->is_cancelled && zhit_receive_(hit, &type, 1, 0)) {
        if (zhit_is_body_(type) || type == 'N') { /* this belongs to the next request */
            hit->in_start--;
            return 0;
        }
        hit->is_cancelled = zhit_read_cancel_(hit, type);
    }
    /* A client that only sends no more requests still waits for this reply. TCP does not show this difference. */
    if (hit->is_input_closed && (!zhit_is_read_(hit) || hit->is_tcp || zhit_has_hung_up_(hit->fd))) {
        hit->is_output_closed = 1;
    }
    return hit->is_cancelled || hit->is_output_closed;
}

/** Sends the end of the reply. */
static inline void zhit_finish_(zhit_hit *hit) {
    uint64_t code = hit->has_failed ? zhit_get_number_(hit->out + ZHIT_HEAD_, 4) : 0;
    if (!hit->last_type && !zhit_is_cut_(hit)) {
        zhit_return_loan_(hit); /* the rest of the request has a deadline, and only the worker can keep it */
    }
    zhit_share_end_(hit);
    hit->is_answered = !zhit_is_cut_(hit);
    if (hit->is_answered) {
        zhit_send_frame_(hit, hit->has_failed ? 'F' : 'E');
    }
    zhit_share_call_end_(hit);
    zhit_share_request_(hit, code);
}

/** Runs a request that has begun, and prepares for the next one. */
static inline void zhit_serve_request_(zhit_hit *hit, void *state, long process) {
    char rest[4096];
    hit->server.call(state, hit);
    if (zhit_process_() != process) {
        _Exit(0); /* a forked child must not send a second reply, or read the next request */
    }
    if (hit->is_cancelled) {
        zhit_fail(hit, 125, "cancelled"); /* the reply may be incomplete */
    }
    zhit_finish_(hit);
    while (zhit_read(hit, rest, sizeof rest) > 0) {
    }
    hit->last_type = 0;
    hit->length = 0;
    hit->out_length = 0;
    hit->is_cancelled = 0;
    hit->has_failed = 0;
    hit->is_answered = 0;
    hit->has_method = 0;
    hit->has_raised = 0;
    hit->all_word = 0;
}
