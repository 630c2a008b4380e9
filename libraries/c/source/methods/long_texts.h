/*
 * Keeps long text from overflowing the reply's line. Text normally travels in the line, which is what scripts that read
 * the JSON themselves expect. Only if the line would exceed ZHIT_LINE_MAX do its long texts move to buffers, as `str`
 * markers. That is known only after the last result, so until then long texts do not count towards the limit.
 */

#define ZHITM_VALUE_START_ "{\"value\":["
#define ZHITM_RESULTS_MAX_ (ZHIT_LINE_MAX - (sizeof ZHITM_VALUE_START_ - 1)) /* the rest of the reply's line */

/** Shorter text stays in the line. A million buffers of this size would be half of ZHIT_MESSAGE_MAX. */
#define ZHITM_LONG_TEXT_ 1024

static inline void zhitm_add_text_part_(zhit_call *call, const char *text, size_t length) {
    zhitm_add_plain_(&call->page->results, "{\"$\":\"str\",\"v\":");
    zhitm_add_buffer_(call, text, length);
    zhitm_add_plain_(&call->page->results, "}");
}

static inline void zhitm_return_long_text_(zhit_call *call, const char *text, size_t length) {
    zhitm_buffer_ *line = zhitm_begin_result_(call);
    if (length > ZHITM_RESULTS_MAX_ - zhit_min_(line->length, ZHITM_RESULTS_MAX_)) { /* it cannot stay in the line */
        if (!zhitm_has_room_for_(call, length, 1)) {
            return;
        }
        if (zhitm_valid_length_(text, length) == length) {
            zhitm_add_text_part_(call, (const char *)zhitm_enlarge_(call, text, length, length, 1), length);
            return;
        }
    }
    size_t spare = line->most - line->length;
    line->most = SIZE_MAX - spare;
    zhitm_add_quoted_(line, text, length);
    line->most = line->length + spare;
}

static inline void zhit_return_chars(zhit_call *call, const char *text, size_t length) {
    if (zhitm_put_text_(call, text, length)) {
        return;
    }
    if (length >= ZHITM_LONG_TEXT_) {
        zhitm_return_long_text_(call, text, length);
    } else {
        zhitm_add_quoted_(zhitm_begin_result_(call), text, length);
    }
}

/** Rewrites the line, which must end after a whole value, with a marker for each long string that is not a key. */
static inline void zhitm_move_long_texts_(zhit_call *call) {
    zhitm_buffer_ *line = &call->page->results;
    char *old = line->bytes;
    const char *end = old + line->length;
    const char *copied = old;
    line->bytes = NULL;
    line->length = line->size = 0;
    for (const char *at = old; at < end && !call->error_module;) {
        const char *next = *at == '"' ? zhitm_skip_string_(at) : at + 1;
        zhitm_span_ text;
        if (next - at > ZHITM_LONG_TEXT_ && (next == end || *next != ':') && zhitm_decode_text_(call, at, &text) &&
            zhitm_has_room_for_(call, text.length, 1)) {
            zhitm_add_(line, copied, (size_t)(at - copied));
            zhitm_add_text_part_(call, text.bytes, text.length);
            copied = next;
        }
        at = next;
    }
    zhitm_add_(line, copied, (size_t)(end - copied));
    free(old);
}
