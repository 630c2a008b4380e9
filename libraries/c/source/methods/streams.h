/* Receives the caller's stream, and sends pieces back. */

#define ZHITM_PIECE_MAX_ ((size_t)1 << 20) /* larger ones are split, because a caller may hold a whole piece */
#define ZHITM_PERIOD_MS_ 100
#define ZHITM_PERIOD_PIECES_ 100 /* the most flushes per period, since each costs a system call */

static inline ssize_t zhit_receive(zhit_call *call, void *bytes, size_t size) {
    if (!call->signature->has_stream) {
        zhitm_abort_(call, "it calls zhit_receive, so its signature needs a stream");
    }
    if (size == 0) { /* the result 0 would look like the end */
        zhitm_fail_(call, ZHITM_VALUE_ERROR_, "it calls zhit_receive with the size 0");
        call->is_cut = 1;
    }
    return call->is_cut ? -1 : zhitm_read_(call, bytes, size);
}

/** Sends what zhit_write has buffered, unless this period's flushes are used up. */
static inline void zhitm_flush_(zhit_call *call) {
    int64_t now = zhit_milliseconds_();
    if (now - call->period_start >= ZHITM_PERIOD_MS_) {
        call->period_start = now;
        call->period_pieces = 0;
    }
    if (call->period_pieces == ZHITM_PERIOD_PIECES_) {
        return;
    }
    call->period_pieces++;
    if (!zhit_cancelled(call->hit) && zhit_may_write_(call->hit) && call->hit->out_length > 0) {
        zhit_send_frame_(call->hit, 'D');
    }
}

static inline void zhitm_begin_piece_(zhit_hit *hit, size_t length) {
    char line[32];
    zhit_write(hit, line, (size_t)snprintf(line, sizeof line, "{\"piece\":%llu}\n", (unsigned long long)length));
}

static inline void zhitm_send_pieces_(zhit_call *call, const char *bytes, size_t length) {
    call->has_begun_pieces = 1;
    call->has_sent_piece |= length > 0;
    for (size_t done = 0, count; done < length && zhit_may_write_(call->hit); done += count) {
        count = zhit_min_(length - done, ZHITM_PIECE_MAX_);
        zhitm_begin_piece_(call->hit, count);
        zhit_write(call->hit, bytes + done, count);
    }
    zhitm_flush_(call);
}

static inline void zhitm_collect_piece_(zhit_call *call, const void *bytes, size_t length) {
    zhitm_buffer_ *collected = &call->page->collected;
    call->has_collected = 1;
    zhitm_add_(collected, bytes, length);
    if (collected->room == ZHITM_TOO_LONG_) {
        zhitm_fail_(call, ZHITM_VALUE_ERROR_,
                    "its pieces exceed %llu bytes in all (ZHIT_MESSAGE_MAX); receive them one by one, with Into",
                    (unsigned long long)(ZHIT_MESSAGE_MAX));
    } else if (collected->room == ZHITM_NO_MEMORY_) {
        zhitm_out_of_memory_(call);
    }
}

static inline int zhit_send(zhit_call *call, const void *bytes, size_t length) {
    if (call->generator) {
        zhitm_abort_(call, "its generator calls zhit_send; return the bytes as an item");
    }
    if (call->error_module) {
        return -1;
    }
    if (call->accepts_pieces) {
        zhitm_send_pieces_(call, (const char *)bytes, length);
    } else {
        zhitm_collect_piece_(call, bytes, length);
        zhitm_flush_(call); /* there is nothing to send, but this detects a cancellation or disconnection */
    }
    return !call->error_module && zhit_may_write_(call->hit) ? 0 : -1;
}
