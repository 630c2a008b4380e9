/* Lists, maps and records among the results. After an error, their text no longer matters. */

static inline void zhitm_begin_level_(zhit_call *call, int is_map, const char *start) {
    if (call->depth == ZHIT_NESTING_MAX) {
        zhitm_fail_(call, ZHITM_VALUE_ERROR_,
                    "its result has more than %d levels of lists, maps and records (ZHIT_NESTING_MAX); flatten it, or "
                    "return a handle. The method has run",
                    ZHIT_NESTING_MAX);
    }
    if (!call->error_module) {
        zhitm_buffer_ *line = zhitm_begin_result_(call);
        zhitm_level_ level = {line->length, 0, is_map, !is_map && *start == '{'};
        call->page->levels[call->depth++] = level;
        zhitm_add_plain_(line, start);
    }
}

static inline void zhit_begin_list(zhit_call *call) {
    zhitm_begin_level_(call, 0, "[");
}

static inline void zhit_begin_tuple(zhit_call *call) {
    zhitm_begin_level_(call, 0, "{\"$\":\"tuple\",\"v\":[");
}

static inline void zhit_begin_map(zhit_call *call) {
    zhitm_begin_level_(call, 1, "{");
}

/** Returns the innermost open list or map. Aborts if it is the wrong kind, or if a key still lacks its value. */
static inline zhitm_level_ *zhitm_open_level_(zhit_call *call, int is_map, const char *function) {
    zhitm_level_ *level = call->depth > 0 ? &call->page->levels[call->depth - 1] : NULL;
    if (!level || level->is_map != is_map || (is_map && level->count % 2 == 1)) {
        zhitm_abort_(call, "it calls %s outside of a %s", function, is_map ? "map, or directly after a key" : "list");
    }
    return level;
}

static inline void zhit_return_key(zhit_call *call, const char *key) {
    if (!call->error_module) {
        zhitm_level_ *level = zhitm_open_level_(call, 1, "zhit_return_key");
        level->needs_marker |= strcmp(key, "$") == 0;
        zhitm_add_plain_(&call->page->results, level->count++ > 0 ? "," : "");
        zhitm_add_string_(&call->page->results, "", key);
    }
}

static inline void zhit_end_list(zhit_call *call) {
    if (!call->error_module) {
        const zhitm_level_ *level = zhitm_open_level_(call, 0, "zhit_end_list");
        call->depth--;
        zhitm_add_plain_(&call->page->results, level->needs_marker ? "]}" : "]");
    }
}

static inline void zhit_end_tuple(zhit_call *call) {
    zhit_end_list(call);
}

/** Rewrites the last JSON object as a `dict` marker, so that its `$` key is not mistaken for a marker. */
static inline void zhitm_rewrite_as_pairs_(zhit_call *call, size_t start) {
    zhitm_buffer_ *line = &call->page->results;
    const char *object = zhitm_copy_text_(call, line->bytes + start, line->length - start);
    const char *before = "{\"$\":\"dict\",\"v\":[[";
    line->length = start;
    int is_key = 1;
    for (const char *item = zhitm_first_(object); item; item = zhitm_next_(item), is_key = !is_key) {
        zhitm_add_plain_(line, before);
        zhitm_add_(line, item, (size_t)(zhitm_skip_value_(item, ZHIT_DEPTH_MAX) - item));
        before = is_key ? "," : "],[";
    }
    zhitm_add_plain_(line, "]]}");
}

static inline void zhit_end_map(zhit_call *call) {
    if (!call->error_module) {
        const zhitm_level_ *level = zhitm_open_level_(call, 1, "zhit_end_map");
        call->depth--;
        zhitm_add_plain_(&call->page->results, "}");
        if (level->needs_marker && call->page->results.room == ZHITM_HAS_ROOM_) {
            zhitm_rewrite_as_pairs_(call, level->start);
        }
    }
}
