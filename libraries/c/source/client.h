/* The client: one request and its reply. It reads while it writes, so that two large bodies never block each other. */

#define ZHIT_REQUEST_FRAME_ ((size_t)1 << 20) /* after an early reply, at most so many bytes must still be sent */
#define ZHIT_LATE_ 124                        /* the code of a request that has missed its deadline */

typedef struct zhit_call_ {
    zhit_client *client;
    zhit_pieces pieces; /* `request` and `length` are the part that is in no frame yet */
    const char *unsent; /* the rest of the current frame in `out` */
    size_t unsent_length;
    const char *payload; /* the rest of the current frame in the caller's memory */
    size_t payload_length;
    int is_last;         /* the current frame is the last one */
    int awaits_slot;     /* `source` must not be called until G arrives */
    int awaits_verdict;  /* this is zhit_finish, not a request */
    int has_sent;        /* the request may have run */
    int has_used_pieces; /* the user's functions were called, so the request cannot be repeated */
    int has_timed_out;   /* TCP gave up after ZHIT_DEAD_SECONDS_ */
    const char *failure; /* why the client ends the Hit itself, or NULL */
    char *body;          /* the reply or the error: `length` bytes, in memory for `size` bytes */
    size_t length;
    size_t size;
} zhit_call_;

/** Gives the Hit up. Returns 0. */
static inline int zhit_abandon_(zhit_call_ *call, const char *reason) {
    call->failure = reason;
    return 0;
}

/** Prepares the next frame from the user's `source`. Returns 0 on failure. */
static inline int zhit_frame_from_source_(zhit_call_ *call) {
    char *out = call->client->out;
    call->has_used_pieces = 1;
    ssize_t count = call->pieces.source(call->pieces.context, out + ZHIT_HEAD_, ZHIT_PIECE_);
    if (count < 0 || count > ZHIT_PIECE_) {
        return zhit_abandon_(call, "the request is incomplete: its source has failed");
    }
    call->is_last = count == 0;
    zhit_put_head_(out, call->is_last ? 'E' : 'D', (size_t)count);
    call->unsent = out;
    call->unsent_length = ZHIT_HEAD_ + (size_t)count;
    return 1;
}

/** Prepares the next frame from the caller's memory. Only a short one is copied, to save a system call. */
static inline void zhit_frame_from_memory_(zhit_call_ *call) {
    char *out = call->client->out;
    const char *from = (const char *)call->pieces.request;
    size_t count = zhit_min_(call->pieces.length, ZHIT_REQUEST_FRAME_);
    call->is_last = count == call->pieces.length;
    zhit_put_head_(out, call->is_last ? 'E' : 'D', count);
    call->unsent = out;
    call->unsent_length = ZHIT_HEAD_;
    if (count == 0) {
        return;
    }
    if (count <= ZHIT_PIECE_) {
        memcpy(out + ZHIT_HEAD_, from, count);
        call->unsent_length += count;
    } else {
        call->payload = from;
        call->payload_length = count;
    }
    call->pieces.request = from + count;
    call->pieces.length -= count;
}

static inline int zhit_is_sent_(const zhit_call_ *call) {
    return call->is_last && call->unsent_length == 0 && call->payload_length == 0;
}

static inline void zhit_stop_sending_(zhit_call_ *call) {
    call->is_last = 1;
    call->unsent_length = 0;
    call->payload_length = 0;
}

/** Sends more of the request, without waiting. Returns 0 if the socket is full, or if the source has failed. */
static inline int zhit_send_more_(zhit_call_ *call) {
    if (call->unsent_length == 0) {
        if (call->payload_length > 0) {
            call->unsent = call->payload;
            call->unsent_length = call->payload_length;
            call->payload_length = 0;
        } else if (!call->pieces.source) {
            zhit_frame_from_memory_(call);
        } else if (!zhit_frame_from_source_(call)) {
            return 0;
        }
    }
    ssize_t count = zhit_send_some_(call->client->fd, call->unsent, call->unsent_length, 0);
    if (count == ZHIT_WOULD_WAIT_) {
        return 0;
    }
    if (count < 0) { /* the connection still holds the reason */
        call->has_timed_out = zhit_last_error_() == ZHIT_TIMED_OUT_;
        zhit_stop_sending_(call);
        zhit_shut_down_writing_(call->client->fd);
        return 1;
    }
    call->has_sent = 1;
    call->unsent += count;
    call->unsent_length -= (size_t)count;
    return 1;
}

/** After an early reply, the server needs only the rest of the current frame, and the end of the request. */
static inline void zhit_end_request_(zhit_call_ *call) {
    zhit_fd_ fd = call->client->fd;
    char end[ZHIT_HEAD_] = {'E'};
    if (!zhit_send_all_(fd, call->unsent, call->unsent_length) ||
        !zhit_send_all_(fd, call->payload, call->payload_length) ||
        !zhit_send_all_(fd, end, call->is_last ? 0 : sizeof end)) {
        zhit_shut_down_writing_(fd); /* the next request must not become the rest of this one */
    }
}

/**
 * Receives some bytes, and sends the request meanwhile. Returns 0 at the end of the input.
 * It reads first: if the connection has already ended, the request is not sent, and so it has certainly not run.
 */
static inline size_t zhit_await_bytes_(zhit_call_ *call, char *to, size_t size) {
    zhit_fd_ fd = call->client->fd;
    for (;;) {
        int only_reads = call->awaits_slot || zhit_is_sent_(call);
        ssize_t count = zhit_receive_some_(fd, to, size, only_reads);
        if (count != ZHIT_WOULD_WAIT_) {
            if (count < 0 && zhit_last_error_() == ZHIT_TIMED_OUT_) {
                call->has_timed_out = 1;
            }
            return count > 0 ? (size_t)count : 0;
        }
        if (only_reads) {
            zhit_wait_(fd, ZHIT_READABLE_, -1);
        } else if (!zhit_send_more_(call)) {
            if (call->failure) {
                return 0;
            }
            zhit_wait_(fd, ZHIT_READABLE_ | ZHIT_WRITABLE_, -1);
        }
    }
}

/** Reads at least one byte and at most `size`. Returns their number, or 0 at the end of the input. */
static inline size_t zhit_read_some_(zhit_call_ *call, char *to, size_t size) {
    zhit_shared_ *shared = call->client->shared;
    if (shared->in_start == shared->in_end) {
        if (size >= sizeof shared->in) {
            return zhit_await_bytes_(call, to, size);
        }
        shared->in_end = zhit_await_bytes_(call, shared->in, sizeof shared->in);
        shared->in_start = 0;
    }
    size_t count = zhit_min_(shared->in_end - shared->in_start, size);
    memcpy(to, shared->in + shared->in_start, count);
    shared->in_start += count;
    return count;
}

/** Reads `size` bytes. Returns 0 if the input ends before. */
static inline int zhit_read_exactly_(zhit_call_ *call, char *to, size_t size) {
    for (size_t done = 0; done < size;) {
        size_t count = zhit_read_some_(call, to + done, size - done);
        if (count == 0) {
            return 0;
        }
        done += count;
    }
    return 1;
}

/** Makes room for `count` bytes and a 0 byte behind the reply. Returns 0 on failure. */
static inline int zhit_make_room_(zhit_call_ *call, size_t count) {
    return zhit_reserve_(&call->body, &call->size, call->length + count + 1) ||
           zhit_abandon_(call, "cannot read the reply: out of memory");
}

/** Reads a payload behind the reply, and adds a 0 byte. Does not change `length`. Returns 0 on failure. */
static inline int zhit_read_payload_(zhit_call_ *call, size_t count) {
    if (!zhit_make_room_(call, count)) {
        return 0;
    }
    call->body[call->length + count] = 0;
    return zhit_read_exactly_(call, call->body + call->length, count);
}

/** Passes the payload of a D or E frame to the user's `sink`. Returns 0 on failure. */
static inline int zhit_pass_to_sink_(zhit_call_ *call, size_t left) {
    if (!zhit_make_room_(call, ZHIT_PIECE_)) {
        return 0;
    }
    while (left > 0) {
        size_t count = zhit_read_some_(call, call->body, zhit_min_(left, ZHIT_PIECE_));
        if (count == 0) {
            return 0;
        }
        call->has_used_pieces = 1;
        if (call->pieces.sink(call->pieces.context, call->body, count) < 0) {
            return zhit_abandon_(call, "the reply is incomplete: its sink has failed");
        }
        left -= count;
    }
    call->body[0] = 0;
    return 1;
}

/** Adds the payload of a D or E frame to the reply. Returns 0 on failure. */
static inline int zhit_add_to_reply_(zhit_call_ *call, size_t count) {
    if (count > (size_t)(ZHIT_BODY_MAX)-call->length) {
        snprintf(call->client->reason, sizeof call->client->reason,
                 "the reply has more than %llu bytes; raise ZHIT_BODY_MAX, or use zhit_ask_in_pieces",
                 (unsigned long long)(ZHIT_BODY_MAX));
        return zhit_abandon_(call, call->client->reason);
    }
    if (!zhit_read_payload_(call, count)) {
        return 0;
    }
    call->length += count;
    return 1;
}

/** How many bytes of numbers stand before the text of a frame. */
static inline size_t zhit_numbers_size_(char type) {
    switch (type) {
    case 'F':
    case 'V':
        return 4;
    case 'X':
        return 20;
    default:
        return 0;
    }
}

/** Reads the payload of any other frame. That of F, V or X replaces the reply. Returns 0 on failure. */
static inline int zhit_read_control_(zhit_call_ *call, char type, size_t length) {
    int is_error = zhit_numbers_size_(type) > 0;
    if (is_error) {
        call->length = 0;
    }
    if (!zhit_read_payload_(call, length)) {
        return 0;
    }
    if (is_error) {
        call->length = length;
    } else if (type == 'G') {
        call->awaits_slot = 0;
    } else if (type == 'K') {
        if (length > ZHIT_OPTION_MAX_) {
            return zhit_abandon_(call, "invalid frame: the key has more than 256 bytes");
        }
        memcpy(call->client->shared->key, call->body + call->length, length + 1);
    }
    return 1;
}

/** Whether a frame may have this head now. */
static inline int zhit_check_head_(zhit_call_ *call, char type, size_t length) {
    if (length > zhit_frame_max_(type)) {
        snprintf(call->client->reason, sizeof call->client->reason,
                 "invalid frame: it has more than %llu bytes; is this a listener of zhit, without TLS?",
                 (unsigned long long)zhit_frame_max_(type));
        return zhit_abandon_(call, call->client->reason);
    }
    if (length < zhit_numbers_size_(type)) {
        return zhit_abandon_(call, "invalid frame: it is too short");
    }
    if (!call->has_sent && (zhit_is_body_(type) || type == 'F')) {
        return zhit_abandon_(call, "invalid frame: a reply has arrived before its request");
    }
    return 1;
}

/** Sends the request, and reads frames up to the end of its reply. Returns the type of the last one, or 0. */
static inline char zhit_read_reply_(zhit_call_ *call) {
    char head[ZHIT_HEAD_];
    while (zhit_read_exactly_(call, head, sizeof head)) {
        char type = head[0];
        size_t length = (size_t)zhit_get_number_(head + 1, 4);
        if (type == 'V' && (length == 0 || !call->awaits_verdict)) { /* X follows a verdict in place of a reply */
            call->client->shared->has_verdict |= length == 0;
            type = 0; /* skip it, like an unknown frame */
        }
        if (!zhit_check_head_(call, type, length)) {
            return 0;
        }
        int is_complete;
        if (!zhit_is_body_(type)) {
            is_complete = zhit_read_control_(call, type, length);
        } else if (call->pieces.sink) {
            is_complete = zhit_pass_to_sink_(call, length);
        } else {
            is_complete = zhit_add_to_reply_(call, length);
        }
        if (!is_complete) {
            return 0;
        }
        if (type == 'E' || type == 'F' || type == 'V' || type == 'X') {
            return type;
        }
    }
    return 0;
}

/** The answer if the Hit ends without an X frame. */
static inline zhit_answer zhit_lost_(const char *reason, uint64_t answered, uint64_t may_have_run) {
    zhit_answer answer = {ZHIT_LOST, 6, reason, strlen(reason), answered, may_have_run};
    return answer;
}

/** Extends the reason, which is the end of `body`. Without memory, it stays as it is. */
static inline void zhit_add_rewind_advice_(zhit_call_ *call, zhit_answer *answer) {
    static const char advice[] = "; the request did not run, but its stream was read, so rewind it before you retry";
    if (zhit_reserve_(&call->body, &call->size, call->length + sizeof advice)) {
        memcpy(call->body + call->length, advice, sizeof advice);
        answer->text = call->body + call->length - answer->length;
        answer->length += sizeof advice - 1;
    }
}

/** Sends the request on the current connection, and returns its answer. The text may point into `body`. */
static inline zhit_answer zhit_exchange_(zhit_call_ *call) {
    zhit_shared_ *shared = call->client->shared;
    char type = zhit_read_reply_(call);
    if (!type) {
        const char *ended = call->has_sent ? "the connection ended: this request may have run"
                                           : "the connection ended: this request did not run";
        if (call->has_timed_out && !call->failure) {
            snprintf(call->client->reason, sizeof call->client->reason,
                     "%s; the listener accepted no data for %d s, the limit over TCP", ended, ZHIT_DEAD_SECONDS_);
            ended = call->client->reason;
        }
        return zhit_lost_(call->failure ? call->failure : ended, shared->answered,
                          shared->answered + (call->has_sent ? 1 : 0));
    }
    size_t numbers = zhit_numbers_size_(type);
    zhit_answer answer = {ZHIT_ANSWERED, 0, call->body + numbers, call->length - numbers, 0, 0};
    if (numbers > 0) {
        answer.outcome = ZHIT_FAILED;
        answer.code = (uint32_t)zhit_get_number_(call->body, 4);
    }
    if (type == 'X') {
        int is_busy = answer.code == 4 || answer.code == 5;
        answer.outcome = is_busy && !call->has_used_pieces ? ZHIT_BUSY : ZHIT_LOST; /* a retry would lack pieces */
        answer.code = is_busy && call->has_used_pieces ? 6 : answer.code;
        answer.answered = zhit_get_number_(call->body + 4, 8);
        answer.may_have_run = zhit_get_number_(call->body + 12, 8);
        if (is_busy && call->has_used_pieces) {
            zhit_add_rewind_advice_(call, &answer);
        }
    } else {
        zhit_end_request_(call);
        shared->is_late = answer.code == ZHIT_LATE_;
        answer.answered = ++shared->answered;
        answer.may_have_run = answer.answered;
    }
    return answer;
}

/** Returns the place for the replies of this thread, or NULL without memory. Other threads may still read theirs. */
static inline zhit_reply_ *zhit_own_reply_(zhit_client *client) {
    zhit_reply_ *reply = client->replies;
    while (reply && !zhit_is_this_thread_(reply->thread)) {
        reply = reply->next;
    }
    if (reply) {
        return reply;
    }
    reply = (zhit_reply_ *)calloc(1, sizeof *reply);
    if (reply) {
        reply->thread = zhit_this_thread_();
        reply->next = client->replies;
        client->replies = reply;
    }
    return reply;
}

/** The answer if the client refuses a request itself. */
static inline zhit_answer zhit_not_sent_(const char *reason) {
    zhit_answer answer = {ZHIT_FAILED, 126, reason, strlen(reason), 0, 0};
    return answer;
}

/** Ends the Hit for all threads and processes. The client keeps `body`, because it returns the answer again. */
static inline void zhit_end_hit_(zhit_client *client, const zhit_answer *answer, char *body) {
    client->end = *answer;
    client->end_body = body;
    client->shared->is_over = 1;
    client->shared->may_have_run = answer->may_have_run;
    zhit_shut_down_(client->fd);
}

#define ZHIT_MOVED_ "cannot use this Hit: another process has ended or moved it; open a Hit in each process"

/** Sends a request, if necessary to one listener after the other. The caller has the turn. */
static inline zhit_answer zhit_ask_in_turn_(zhit_client *client, const zhit_pieces *pieces) {
    const zhit_shared_ *shared = client->shared;
    if (client->end.text) {
        return client->end;
    }
    if (shared->is_over || shared->connections != client->connections) {
        return zhit_lost_(ZHIT_MOVED_, shared->answered, shared->is_over ? shared->may_have_run : shared->answered);
    }
    zhit_reply_ *reply = zhit_own_reply_(client);
    if (!reply) {
        return zhit_not_sent_("cannot send the request: out of memory");
    }
    for (;;) {
        zhit_call_ call;
        memset(&call, 0, sizeof call);
        call.client = client;
        call.pieces = *pieces;
        if (!shared->has_greeted) {
            call.awaits_slot = pieces->source != NULL;
            zhit_send_options_(client, call.awaits_slot);
        }
        zhit_answer answer = zhit_exchange_(&call);
        if (answer.outcome == ZHIT_ANSWERED || answer.outcome == ZHIT_FAILED) {
            free(reply->body); /* only now, because the last reply may contain this request */
            reply->body = call.body;
            return answer;
        }
        int may_move = answer.outcome == ZHIT_BUSY && shared->answered == 0;
        if (!may_move || !zhit_connect_next_(client, NULL)) {
            zhit_end_hit_(client, &answer, call.body);
            return answer;
        }
        free(call.body);
    }
}

static inline zhit_answer zhit_ask_in_pieces(zhit_client *client, const zhit_pieces *pieces) {
    zhit_pieces known;
    zhit_copy_fields_(&known, sizeof known, pieces);
    if (!zhit_try_lock_(&client->shared->is_taken)) {
        return zhit_not_sent_("cannot send the request: another thread or process waits for a reply of this Hit; "
                              "give each its own Hit");
    }
    zhit_answer answer = zhit_ask_in_turn_(client, &known);
    zhit_unlock_(&client->shared->is_taken);
    return answer;
}

static inline zhit_answer zhit_ask(zhit_client *client, const void *request, size_t length) {
    zhit_pieces whole = {sizeof whole, NULL, NULL, NULL, request, length};
    return zhit_ask_in_pieces(client, &whole);
}

/** Asks how the Hit's program exits. The text may point into `body`. */
static inline zhit_answer zhit_read_verdict_(zhit_call_ *call) {
    static const char question[ZHIT_HEAD_] = {'V'};
    uint64_t answered = call->client->shared->answered;
    call->unsent = question;
    call->unsent_length = sizeof question;
    call->is_last = call->awaits_verdict = 1;
    char type = zhit_read_reply_(call);
    if (type != 'V' && type != 'X') {
        const char *ended = type ? "invalid frame: a reply has arrived without a request"
                                 : "cannot tell whether the program exited cleanly: the connection ended";
        return zhit_lost_(call->failure ? call->failure : ended, answered, answered);
    }
    size_t numbers = zhit_numbers_size_(type);
    uint32_t code = (uint32_t)zhit_get_number_(call->body, 4);
    zhit_outcome outcome = code ? ZHIT_FAILED : ZHIT_ANSWERED;
    zhit_answer answer = {
        type == 'X' ? ZHIT_LOST : outcome, code, call->body + numbers, call->length - numbers, answered, answered};
    return answer;
}

/** The caller has the turn. This leaves the connection to zhit_close, which may still have to send the options. */
static inline zhit_answer zhit_finish_in_turn_(zhit_client *client) {
    zhit_shared_ *shared = client->shared;
    zhit_answer answer = {ZHIT_ANSWERED, 0, "", 0, shared->answered, shared->answered};
    if (shared->is_over) {
        return answer;
    }
    if (shared->connections != client->connections) {
        return zhit_lost_(ZHIT_MOVED_, shared->answered, shared->answered);
    }
    if (shared->has_verdict && !shared->is_late && !*shared->key) { /* with a key, the session continues */
        zhit_call_ call;
        memset(&call, 0, sizeof call);
        call.client = client;
        answer = zhit_read_verdict_(&call);
        client->end_body = call.body;
    }
    client->end = zhit_lost_("cannot use this Hit: zhit_finish has ended it", shared->answered, shared->answered);
    shared->is_over = 1;
    shared->may_have_run = shared->answered;
    return answer;
}

static inline zhit_answer zhit_finish(zhit_client *client) {
    if (!zhit_try_lock_(&client->shared->is_taken)) {
        return zhit_not_sent_(
            "cannot finish the Hit: another thread or process waits for a reply; let it return first");
    }
    zhit_answer answer = zhit_finish_in_turn_(client);
    zhit_unlock_(&client->shared->is_taken);
    return answer;
}
