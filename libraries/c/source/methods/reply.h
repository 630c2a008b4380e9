/* Writes the results or the error of a call. */

#define ZHITM_BAD_REQUEST_ 65 /* EX_DATAERR, as in the Python server */

static inline void zhitm_write_(zhit_call *call, const void *bytes, size_t length) {
    if (call->page->is_broadcast) {
        zhitm_add_(&call->page->reply, bytes, length);
    } else {
        zhit_write(call->hit, bytes, length);
    }
}

/** Announces the reply to a call of `all`. */
static inline void zhitm_begin_reply_(zhit_call *call, size_t length) {
    if (call->steps) {
        zhitm_begin_piece_(call->hit, length);
    }
}

static inline void zhitm_add_ran_(zhit_call *call) {
    if (call->is_all) {
        zhitm_add_plain_(&call->page->results, ",\"ran\":");
        zhitm_add_digits_(&call->page->results, call->step_index, 10);
    }
}

/** Returns the JSON that tells a caller with `ask_close` to send `close`, because that can fail. Otherwise, "". */
static inline const char *zhitm_close_key_(const zhit_call *call) {
    const zhitm_page_ *page = call->page;
    int is_asked = zhitm_begins_(call->request[ZHITM_KEY_ASK_CLOSE_], 't') && !call->is_last && !call->steps;
    int can_fail = is_asked && (page->close_error_name[0] ||
                                zhitm_has_destructor_(&page->handles.objects, &page->service->generator_type));
    return can_fail ? ",\"close\":true" : "";
}

static inline void zhitm_end_line_(zhit_call *call) {
    zhitm_buffer_ *line = &call->page->results;
    for (const zhitm_part_ *part = call->parts; part; part = part->next) {
        zhitm_add_plain_(line, part == call->parts ? ",\"buffers\":[" : ",");
        zhitm_add_digits_(line, part->length, 10);
    }
    zhitm_add_plain_(line, call->parts ? "]}\n" : "}\n");
}

/** Finishes the reply's JSON line after the last result. */
static inline void zhitm_end_results_(zhit_call *call) {
    zhitm_buffer_ *line = &call->page->results;
    if (call->depth > 0) {
        zhitm_abort_(call, "it returns without zhit_end_list or zhit_end_map");
    }
    if (call->has_collected) {
        zhitm_return_bytes_(call, call->page->collected.bytes, call->page->collected.length, 0);
    }
    call->is_list |= call->result_count > 1;
    if (call->is_list) {
        zhitm_add_plain_(line, "]");
    } else if (call->result_count == 0) {
        zhitm_add_plain_(line, "null");
    }
    if (call->is_listing) {
        zhitm_end_listing_(call, line);
    } else if (call->is_done) {
        zhitm_add_plain_(line, ",\"done\":true");
    }
    zhitm_add_ran_(call);
    zhitm_add_plain_(line, zhitm_close_key_(call));
    zhitm_check_utf8_(call);
    size_t values_end = line->length;
    zhitm_end_line_(call);
    if (line->room == ZHITM_HAS_ROOM_ && line->length > ZHITM_RESULTS_MAX_) {
        line->length = values_end;
        zhitm_move_long_texts_(call);
        zhitm_end_line_(call);
    }
    if (line->room == ZHITM_TOO_LONG_ || line->length > ZHITM_RESULTS_MAX_) {
        zhitm_fail_(call, ZHITM_VALUE_ERROR_,
                    "its results take more than %llu bytes of JSON (ZHIT_LINE_MAX), not counting bytes, long texts and "
                    "raw arrays; use a generator, or return bytes. The method has run",
                    (unsigned long long)(ZHIT_LINE_MAX));
    } else if (line->room == ZHITM_NO_MEMORY_) {
        zhitm_out_of_memory_(call);
    }
}

/**
 * An empty stream sends an empty piece, which lets the caller empty its file. The result must agree, because a method
 * may also report a failure by returning false, a code or a message before its first byte.
 */
static inline void zhitm_end_pieces_(zhit_call *call) {
    static const char *const successes[] = {"null", "true", "0"};
    if (!call->has_begun_pieces || call->has_sent_piece) {
        return;
    }
    const zhitm_buffer_ *line = &call->page->results;
    for (size_t i = 0; i < sizeof successes / sizeof *successes; i++) {
        char success[32];
        int length = snprintf(success, sizeof success, "%s%s}\n", successes[i], zhitm_close_key_(call));
        if (line->length == (size_t)length && memcmp(line->bytes, success, line->length) == 0) {
            zhitm_begin_piece_(call->hit, 0);
        }
    }
}

static inline void zhitm_write_results_(zhit_call *call) {
    size_t start = strlen(ZHITM_VALUE_START_) - (call->is_list ? 0 : 1);
    if (zhitm_is_needed_later_(call)) {
        zhitm_keep_reply_(call);
    }
    zhitm_begin_reply_(call, start + call->page->results.length + call->part_bytes);
    zhitm_write_(call, ZHITM_VALUE_START_, start);
    zhitm_write_(call, call->page->results.bytes, call->page->results.length);
    for (const zhitm_part_ *part = call->parts; part; part = part->next) {
        zhitm_write_(call, part->bytes, part->length);
    }
}

/** Lists no base class for the error, because a Python client would raise that class and lose the error's name. */
static inline void zhitm_write_error_(zhit_call *call) {
    zhitm_buffer_ *line = &call->page->results;
    zhitm_clear_buffer_(line);
    zhitm_add_plain_(line, "{\"error\":{\"classes\":[");
    zhitm_add_string_(line, call->error_module, call->page->error_name);
    zhitm_add_plain_(line, "],\"message\":");
    zhitm_add_string_(line, "", call->page->error_message);
    zhitm_add_plain_(line, ",\"traceback\":\"\"}");
    zhitm_add_ran_(call);
    zhitm_add_plain_(line, zhitm_close_key_(call));
    zhitm_add_plain_(line, "}\n");
    if (line->room == ZHITM_HAS_ROOM_) {
        zhitm_begin_reply_(call, line->length);
        zhitm_write_(call, line->bytes, line->length);
    } else {
        zhit_fail(call->hit, 1, call->page->error_message);
    }
}

static inline void zhitm_reply_(zhit_call *call) {
    if (!call->error_module) {
        zhitm_end_results_(call);
    }
    if (call->is_unreadable) {
        zhit_fail(call->hit, ZHITM_BAD_REQUEST_, call->page->error_message);
    } else if (call->error_module) {
        zhitm_write_error_(call);
    } else {
        zhitm_end_pieces_(call);
        zhitm_write_results_(call);
    }
    call->page->results.most = ZHITM_RESULTS_MAX_; /* long texts have raised it */
}
