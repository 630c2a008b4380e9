/* Answers the request `all`: runs the call in each of its buffers, and then closes. */

#define ZHITM_CANCELLED_ 125 /* the code of a cancelled request */
#define ZHITM_HANDLE_START_ "{\"$\":\"handle\","

/** Fails the whole request if its caller has cancelled or left, or if its deadline has passed. */
static inline int zhitm_is_abandoned_(zhit_hit *hit) {
    if (zhit_cancelled(hit)) {
        zhit_fail(hit, ZHITM_CANCELLED_, "cancelled");
    }
    return !zhit_may_write_(hit);
}

/** Returns 0 if the call was not attempted, because the request is abandoned. */
static inline int zhitm_do_step_(zhit_call *call) {
    if (!zhitm_read_request_(call)) {
        return 1;
    }
    if (zhitm_begins_(call->request[ZHITM_KEY_LAST_], 't')) {
        zhitm_invalid_request_(call, "a call of `all` cannot have `last`");
    } else if (zhitm_is_action_(call, "call")) {
        if (zhitm_is_abandoned_(call->hit)) {
            return 0;
        }
        zhitm_do_call_(call);
    } else if (call->step_index > 0 || !zhitm_is_action_(call, "open")) {
        zhitm_invalid_request_(call, "`all` takes only calls, and `open` as its first buffer");
    } else if (zhitm_read_end_(call)) {
        if (call->kept) {
            call->kept[0].is_void = 1;
        }
        zhitm_do_open_(call);
    }
    return 1;
}

/** Keeps what later calls need to use the result of a call that has replied. */
static inline void zhitm_note_step_(const zhit_call *call) {
    const zhitm_buffer_ *results = &call->page->results;
    zhitm_step_ *step = &call->steps[call->step_index];
    size_t length = strlen(ZHITM_HANDLE_START_);
    step->method = call->signature ? call->signature->name : zhitm_is_action_(call, "open") ? "open" : "close";
    step->handle[0] = 0;
    if (!call->is_list && results->length > length && memcmp(results->bytes, ZHITM_HANDLE_START_, length) == 0) {
        snprintf(step->handle, sizeof step->handle, "%llu", (unsigned long long)call->last_handle);
    }
}

/** Runs the next call, and writes its reply as a piece. Returns whether it has returned. */
static inline int zhitm_run_step_(zhit_call *all, zhitm_step_ *steps, long process) {
    zhit_call call;
    memset(&call, 0, sizeof call);
    call.page = all->page;
    call.hit = all->hit;
    call.steps = steps;
    call.kept = all->kept;
    call.copy_room = all->copy_room;
    call.step_index = all->step_index++;
    call.ahead = all->buffers[call.step_index];
    if (!zhitm_do_step_(&call)) {
        return 0;
    }
    if (call.signature && zhit_process_() != process) {
        _Exit(0); /* a child that the method has forked must not run the remaining calls */
    }
    zhitm_end_call_(&call);
    zhit_end_step_(call.hit);
    zhitm_note_step_(&call);
    all->copy_room = call.copy_room;
    zhitm_clear_call_(call.page);
    return !call.error_module && zhit_may_write_(call.hit);
}

static inline void zhitm_run_all_(zhit_call *all) {
    zhitm_step_ *steps = (zhitm_step_ *)zhitm_new_(all, all->buffer_count, sizeof *steps);
    int has_returned = steps && zhitm_plan_uses_(all);
    zhitm_arena_ request = zhitm_take_arena_(&all->page->arena); /* each call clears the page's arena, or keeps it */
    long process = zhit_process_();
    while (has_returned && all->step_index < all->buffer_count) {
        has_returned = zhitm_run_step_(all, steps, process);
    }
    if (has_returned) {
        zhitm_is_abandoned_(all->hit);
    }
    for (size_t i = 0; all->kept && i < all->step_index; i++) {
        free(all->kept[i].reply);
    }
    all->kept = NULL;
    zhitm_free_arena_(&request);
}

/** Closes even if no call could run, unless the request is in another format. */
static inline void zhitm_do_all_(zhit_call *all) {
    all->is_all = 1;
    zhit_name_all_(all->hit);
    if (!all->error_module && zhitm_read_end_(all)) {
        zhitm_run_all_(all);
    }
    zhit_name_closing_(all->hit);
    if (!all->is_unreadable) {
        zhitm_do_close_(all);
    }
    if (all->error_module) {
        zhit_blame_no_step_(all->hit);
    }
}
