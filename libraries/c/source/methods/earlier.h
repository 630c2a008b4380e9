/*
 * Passes the result of one call of `all` to later ones. Its reply is kept, and replaces each `result` marker in their
 * arguments, so they get exactly what the caller would have sent back. Replies that no marker names are not kept.
 */

/** Returns the next `result` marker between `at` and `end`, and sets `index` to its `v`. Returns NULL at the end. */
static inline const char *zhitm_next_result_(const char *at, const char *end, const char **index) {
    for (; at < end; at = *at == '"' ? zhitm_end_of_string_(at) : at + 1) {
        zhitm_value_ value;
        if (*at == '{') {
            zhitm_inspect_(at, &value);
            if (value.form == ZHITM_IS_RESULT_) {
                *index = value.content;
                return at;
            }
        }
    }
    return NULL;
}

/** Counts the markers in the line of the call `user`. That call reports an invalid line or number when it is reached.
 */
static inline int zhitm_count_uses_(zhit_call *all, size_t user, const char *line) {
    int may_have_marker = strstr(line, "result") || strstr(line, "\\u006") || strstr(line, "\\u007");
    const char *end = may_have_marker ? zhitm_skip_value_(zhitm_skip_spaces_(line), ZHIT_DEPTH_MAX) : NULL;
    const char *json;
    for (const char *at = line; end && (at = zhitm_next_result_(at, end, &json)); at = zhitm_end_of_value_(at)) {
        uint64_t index;
        if (!all->kept) {
            zhitm_kept_ *kept = (zhitm_kept_ *)zhit_alloc(all, all->buffer_count * sizeof *kept);
            if (!(all->kept = kept)) {
                return 0;
            }
        }
        all->kept[user].has_markers = 1;
        if (zhitm_read_natural_(json, &index) && index < user) {
            all->kept[index].uses++;
        }
    }
    return 1;
}

/** Finds out in advance which replies to keep. Returns 0 if memory runs out. */
static inline int zhitm_plan_uses_(zhit_call *all) {
    int has_memory = 1;
    all->copy_room = ZHIT_MESSAGE_MAX;
    for (size_t i = 0; has_memory && i < all->buffer_count; i++) {
        char *end = (char *)memchr(all->buffers[i].bytes, '\n', all->buffers[i].length);
        if (end) {
            *end = 0;
            has_memory = zhitm_count_uses_(all, i, all->buffers[i].bytes);
            *end = '\n';
        }
    }
    return has_memory;
}

static inline int zhitm_is_needed_later_(const zhit_call *call) {
    return call->kept && call->kept[call->step_index].uses > 0;
}

/**
 * Keeps the finished reply from its value on. All copies together count as one message, because a short request could
 * otherwise exhaust memory. If they are too large, the first call that needs one fails.
 */
static inline void zhitm_keep_reply_(zhit_call *call) {
    zhitm_kept_ *kept = &call->kept[call->step_index];
    const zhitm_buffer_ *line = &call->page->results;
    size_t start = call->is_list ? 1 : 0;
    size_t size = start + line->length + call->part_bytes;
    kept->is_too_large = size > call->copy_room / kept->uses;
    char *at = kept->reply = kept->is_too_large ? NULL : (char *)malloc(size);
    if (!at) {
        return;
    }
    call->copy_room -= size * kept->uses;
    *at = '[';
    memcpy(at + start, line->bytes, line->length);
    at += start + line->length;
    at[-1] = 0; /* in place of the line feed */
    for (const zhitm_part_ *part = call->parts; part; part = part->next) {
        if (part->length > 0) {
            memcpy(at, part->bytes, part->length);
            at += part->length;
        }
    }
    kept->buffer_count = call->part_count;
}

/** Returns the earlier call that `of` or a `result` marker names, or NULL. */
static inline const zhitm_step_ *zhitm_find_step_(zhit_call *call, const char *json) {
    uint64_t index;
    if (!call->steps || !zhitm_read_natural_(json, &index) || index >= call->step_index) {
        zhitm_invalid_request_(call, "`of` and `result` must have the number of an earlier call of `all`");
        return NULL;
    }
    return &call->steps[index];
}

/** Resolves `of` in a call of `method`. Returns the number of the handle as JSON, or NULL. */
static inline const char *zhitm_find_target_(zhit_call *call, const char *method, const char *json) {
    const zhitm_step_ *step = zhitm_find_step_(call, json);
    if (step && !step->handle[0]) {
        zhitm_fail_(call, ZHITM_TYPE_ERROR_,
                    "cannot call %s on the result of %s: it is not one handle; read it after the block", method,
                    step->method);
    }
    return step && step->handle[0] ? step->handle : NULL;
}

/** Writes a kept value, whose buffers follow the `first` ones of the call. Text cannot contain these bare quotes. */
static inline void zhitm_add_renumbered_(zhitm_buffer_ *line, const char *at, const char *end, size_t first) {
    static const char *const starts[] = {
        "{\"$\":\"bytes\",\"v\":", "{\"$\":\"ndarray\",\"v\":", "{\"$\":\"str\",\"v\":"};
    for (const char *marker = at; (marker = strstr(marker, "{\"$\":")); marker++) {
        for (size_t i = 0; i < sizeof starts / sizeof *starts; i++) {
            const char *number = zhitm_skip_word_(marker, starts[i]);
            uint64_t index;
            if (number && zhitm_read_natural_(number, &index)) {
                zhitm_add_(line, at, (size_t)(number - at));
                zhitm_add_digits_(line, first + index, 10);
                at = zhitm_skip_digits_(number);
            }
        }
    }
    zhitm_add_(line, at, (size_t)(end - at));
}

/** Gives the call its own copies of a kept reply's buffers. `sizes` is their array in the reply's line. */
static inline int zhitm_copy_buffers_(zhit_call *call, const zhitm_kept_ *kept, const char *sizes) {
    size_t count = call->buffer_count + kept->buffer_count;
    if (count > ZHIT_BUFFERS_MAX) {
        return zhitm_beyond_limit_(call, ZHIT_BUFFERS_MAX,
                                   "arrays, byte strings and long texts (ZHIT_BUFFERS_MAX), including those in the "
                                   "results that it uses; pass a handle");
    }
    if (count > call->buffer_room) {
        call->buffer_room = 2 * count;
        void *larger = zhitm_enlarge_(call, call->buffers, call->buffer_count, 2 * count, sizeof *call->buffers);
        if (!(call->buffers = (zhitm_span_ *)larger)) {
            return 0;
        }
    }
    const char *bytes = sizes + strlen(sizes) + 1;
    for (const char *item = zhitm_first_(sizes); item; item = zhitm_next_(item)) {
        uint64_t size = 0;
        zhitm_read_natural_(item, &size);
        zhitm_span_ copy = {zhitm_copy_text_(call, bytes, (size_t)size), (size_t)size};
        if (!copy.bytes) {
            return 0;
        }
        call->buffers[call->buffer_count++] = copy;
        bytes += copy.length;
    }
    return 1;
}

static inline int zhitm_insert_result_(zhit_call *call, zhitm_buffer_ *line, const char *index) {
    const zhitm_step_ *step = zhitm_find_step_(call, index);
    if (!step) {
        return 0;
    }
    zhitm_kept_ *kept = &call->kept[step - call->steps];
    if (kept->is_too_large) {
        return ZHITM_REFUSE_(call, ZHITM_VALUE_ERROR_,
                             "with the result of %s, the block would copy more than %llu bytes "
                             "(ZHIT_MESSAGE_MAX); keep the value in the server, and pass its handle",
                             step->method, (unsigned long long)(ZHIT_MESSAGE_MAX));
    }
    if (kept->is_void) {
        return ZHITM_REFUSE_(call, ZHITM_TYPE_ERROR_, "it uses the result of %s, which has none", step->method);
    }
    if (!kept->reply) {
        return zhitm_out_of_memory_(call);
    }
    const char *end = zhitm_end_of_value_(kept->reply);
    zhitm_add_renumbered_(line, kept->reply, end, call->buffer_count);
    int is_copied = kept->buffer_count == 0 || zhitm_copy_buffers_(call, kept, end + strlen(",\"buffers\":"));
    if (--kept->uses == 0) {
        free(kept->reply);
        kept->reply = NULL;
    }
    return is_copied;
}

/** Replaces the markers in `args` or `kwargs`. `room` is how many bytes of JSON the two may still have. */
static inline int zhitm_insert_results_in_(zhit_call *call, const char **json, size_t *room) {
    zhitm_buffer_ line = {NULL, 0, 0, *room, ZHITM_HAS_ROOM_, 0};
    const char *at = *json;
    const char *end = zhitm_end_of_value_(at);
    const char *index;
    int is_valid = 1;
    for (const char *marker; is_valid && (marker = zhitm_next_result_(at, end, &index));) {
        zhitm_add_(&line, at, (size_t)(marker - at));
        is_valid = zhitm_insert_result_(call, &line, index) && line.room == ZHITM_HAS_ROOM_;
        at = zhitm_end_of_value_(marker);
    }
    zhitm_add_(&line, at, (size_t)(end - at));
    if (line.room == ZHITM_TOO_LONG_) {
        zhitm_beyond_limit_(call, ZHIT_LINE_MAX,
                            "bytes of JSON (ZHIT_LINE_MAX), including the results that it uses; pass a handle");
    } else if (line.room == ZHITM_NO_MEMORY_) {
        zhitm_out_of_memory_(call);
    }
    const char *copy = call->error_module ? NULL : zhitm_copy_text_(call, line.bytes, line.length);
    free(line.bytes);
    *room -= line.length;
    *json = copy;
    return copy && (zhitm_skip_value_(copy, ZHIT_DEPTH_MAX - 1) ||
                    zhitm_beyond_limit_(call, ZHIT_DEPTH_MAX,
                                        "levels of brackets (ZHIT_DEPTH_MAX), including the results that it uses"));
}

static inline int zhitm_insert_results_(zhit_call *call) {
    const char **args = &call->request[ZHITM_KEY_ARGS_];
    const char **kwargs = &call->request[ZHITM_KEY_KWARGS_];
    size_t room = ZHIT_LINE_MAX;
    return !call->kept || !call->kept[call->step_index].has_markers ||
           ((!*args || zhitm_insert_results_in_(call, args, &room)) &&
            (!*kwargs || zhitm_insert_results_in_(call, kwargs, &room)));
}
