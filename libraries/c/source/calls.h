/* Reports method and error names from zhit_methods.h to the worker, for reports, logs, metrics and trials. */

/** Sends the name in a frame if there is no shared memory. It is not buffered, because the method may crash. */
static inline void zhit_send_name_(zhit_hit *hit, char type, const char *name) {
    char frame[ZHIT_HEAD_ + ZHIT_METHOD_SIZE_];
    if (hit->slots || hit->is_broadcast || hit->is_output_closed) {
        return;
    }
    size_t length = zhit_fit_text_(name, ZHIT_METHOD_SIZE_ - 1);
    zhit_put_head_(frame, type, length);
    memcpy(frame + ZHIT_HEAD_, name, length);
    hit->is_output_closed = !zhit_send_all_(hit->fd, frame, ZHIT_HEAD_ + length);
}

/**
 * Reports the method that this request calls. `row` is its index in a table of `rows` methods, and `owner` is the name
 * of its type, or NULL.
 */
static inline void zhit_name_method_(zhit_hit *hit, const char *owner, const char *method, size_t row, size_t rows) {
    char name[ZHIT_METHOD_SIZE_];
    size_t length = 0;
    if (owner) {
        length = zhit_fit_text_(owner, sizeof name / 2 - 1);
        memcpy(name, owner, length);
        name[length++] = '.';
    }
    size_t rest = zhit_fit_text_(method, sizeof name / 2 - 1);
    memcpy(name + length, method, rest);
    name[length + rest] = 0;
    hit->has_method = 1;
    zhit_share_method_(hit, name);
    if (hit->all_word) {
        zhit_share_step_(hit, name, row);
    } else {
        zhit_share_row_(hit, name, row, rows);
    }
    zhit_send_name_(hit, 'M', name);
}

/** Reports an empty name if the request has reached no method, so that it does not pass a trial. */
static inline void zhit_name_other_request_(zhit_hit *hit) {
    if (!hit->has_method) {
        zhit_share_name_(hit, "");
        zhit_send_name_(hit, 'M', "");
    }
}

/** Reports the name of the request's first error. */
static inline void zhit_name_error_(zhit_hit *hit, const char *name) {
    if (!hit->has_raised) {
        hit->has_raised = 1;
        zhit_share_raised_(hit, name);
        zhit_send_name_(hit, 'R', name);
    }
}

/** Begins the request `all`, which names and times each of its calls. */
static inline void zhit_name_all_(zhit_hit *hit) {
    hit->all_word = ZHIT_ALL_MARK_;
    zhit_share_name_(hit, "");
    zhit_share_block_(hit);
}

/** Ends a call of `all`, and counts it if it has run a method that has returned. */
static inline void zhit_end_step_(zhit_hit *hit) {
    hit->all_word += hit->has_method && !hit->has_raised ? 1U << 8 : 0U;
    hit->has_method = 0;
    zhit_share_step_end_(hit);
}

/** Begins the close that ends `all`. It is timed like a call, but the request keeps the name of its last one. */
static inline void zhit_name_closing_(zhit_hit *hit) {
    hit->has_method = 1;
    zhit_share_step_(hit, "close", SIZE_MAX);
    zhit_send_name_(hit, 'M', "");
    zhit_send_name_(hit, 'M', "close");
}

/** Prepares for zhit_name_error_, if the error comes from none of the calls of `all`. */
static inline void zhit_blame_no_step_(zhit_hit *hit) {
    if (!hit->has_raised) {
        zhit_share_name_(hit, "");
    }
}
