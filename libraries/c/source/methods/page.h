/* The life of a Hit, and of each of its requests. */

/** Returns NULL if memory runs out. */
static inline zhitm_page_ *zhitm_new_page_(const zhitm_context_ *context) {
    zhitm_page_ *page = (zhitm_page_ *)calloc(1, sizeof *page);
    if (page) {
        page->service = context->service;
        page->context = context->own;
        page->state = context->own;
        page->handles.objects.page = page;
        page->arena.is_checked = context->service->is_checked;
        page->arena.spares = page->arena.is_checked ? NULL : &context->service->spares;
        page->arena.large = &page->large;
        page->line.most = ZHIT_LINE_MAX + 1; /* with its line feed */
        page->results.most = ZHIT_LINE_MAX - strlen(ZHITM_VALUE_START_);
        page->collected.most = ZHIT_MESSAGE_MAX;
        page->reply.most = ZHIT_LINE_MAX + ZHIT_MESSAGE_MAX;
    }
    return page;
}

static inline void zhitm_open_page_(zhitm_page_ *page) {
    if (!page->is_open && page->service->user.open) {
        page->state = page->service->user.open(page->context);
    }
    page->is_open = 1;
}

static inline void zhitm_close_page_(zhitm_page_ *page) {
    zhitm_drop_handles_(&page->handles, 0, 1);
    if (page->is_open && page->service->user.close) {
        page->service->user.close(page->state);
    }
    page->is_open = 0;
}

static inline void zhitm_free_page_(zhitm_page_ *page) {
    zhitm_close_page_(page);
    zhitm_free_arena_(&page->arena);
    if (page->large) {
        zhitm_pass_on_large_(&page->service->spares, page->large);
    }
    if (page->extras) {
        page->free_extras(page->extras);
    }
    free(page->handles.handles);
    free((void *)page->handles.objects.buckets);
    free(page->line.bytes);
    free(page->results.bytes);
    free(page->collected.bytes);
    free(page->reply.bytes);
    free(page);
}

/** Tells the worker which method runs. */
static inline void zhitm_announce_(zhit_call *call) {
    const zhitm_table_ *methods = zhitm_table_of_(call->page);
    const zhitm_signature_ *method = call->signature;
    zhit_name_method_(call->hit, method->owner ? method->owner->name : NULL, method->name,
                      (size_t)(method - methods->signatures), methods->count);
}

/** Advice for a call that names a function of the wrong table. */
static inline const char *zhitm_where_else_(const zhitm_page_ *page, const char *name) {
    if (!page->is_broadcast) {
        int is_broadcast = zhitm_find_method_(&page->service->broadcasts, NULL, name) != NULL;
        return is_broadcast ? " for one Hit; it answers broadcasts, so use zhit broadcast --call" : "";
    }
    if (zhitm_find_method_(&page->service->methods, NULL, name)) {
        return "; add it there, or in C++ with server.broadcast, or call it in one server with zhit client --call";
    }
    return "; zhit broadcast --methods lists them";
}

/** Looks up the requested method and its object, if any. Returns whether there is a method to run. */
static inline int zhitm_choose_method_(zhit_call *call, zhitm_object_ **self) {
    zhitm_name_ name;
    if (!zhitm_begins_(call->request[ZHITM_KEY_METHOD_], '"')) {
        return zhitm_invalid_request_(call, "`method` must be text");
    }
    zhitm_read_name_(call->request[ZHITM_KEY_METHOD_], name);
    const char *of = call->request[ZHITM_KEY_OF_];
    if (of && !(call->request[ZHITM_KEY_OBJECT_] = zhitm_find_target_(call, name, of))) {
        return 0;
    }
    const char *object = call->request[ZHITM_KEY_OBJECT_];
    if (object && !(*self = zhitm_find_object_(call, object))) {
        return ZHITM_REFUSE_(call, ZHITM_VALUE_ERROR_,
                             "cannot call %s: its handle is released or belongs to another Hit", name);
    }
    const zhit_type *owner = *self ? (*self)->type : NULL;
    if (*self && owner == &call->page->service->generator_type && strcmp(name, "close") == 0) {
        zhitm_close_generator_((zhitm_generator_ *)(*self)->pointer);
        return 0;
    }
    call->signature = zhitm_resolve_method_(call->page->service->bases, zhitm_table_of_(call->page), owner, name);
    if (!call->signature) {
        const char *table = call->page->is_broadcast ? "the table `broadcasts`" : "the server";
        return ZHITM_REFUSE_(call, "AttributeError", "cannot call %s: %s has no such method%s", name,
                             owner ? owner->name : table, owner ? "" : zhitm_where_else_(call->page, name));
    }
    zhitm_announce_(call);
    return 1;
}

static inline void zhitm_do_call_(zhit_call *call) {
    zhitm_object_ *self = NULL;
    if (!call->page->is_open && !call->page->is_broadcast) {
        zhitm_fail_(call, ZHITM_VALUE_ERROR_, "cannot run the request: the Hit has closed its instance");
        return;
    }
    zhitm_read_accept_(call);
    if (zhitm_is_needed_later_(call)) { /* arguments cannot have these forms */
        call->accepts_columns = call->accepts_compact = 0;
    }
    if (!zhitm_choose_method_(call, &self) || !zhitm_insert_results_(call) || !zhitm_take_arguments_(call, self)) {
        return;
    }
    if (!call->has_stream_marker) {
        if (!zhitm_read_end_(call)) {
            return;
        }
        call->ahead = call->stream_bytes;
    }
    zhitm_run_guarded_(call);
}

/** The reply never asks for `close`, so that the state and the handles of a session outlive its web requests. */
static inline void zhitm_do_open_(zhit_call *call) {
    const char *kwargs = call->request[ZHITM_KEY_KWARGS_];
    if (zhitm_first_(call->request[ZHITM_KEY_ARGS_]) || (kwargs && (*kwargs != '{' || zhitm_first_(kwargs)))) {
        zhitm_fail_(call, ZHITM_TYPE_ERROR_,
                    "cannot open the Hit: a server in C takes no arguments here; pass them to a method");
    } else {
        zhitm_open_page_(call->page);
    }
}

static inline void zhitm_do_next_(zhit_call *call) {
    if (zhitm_begin_next_(call)) {
        zhitm_announce_(call);
        zhitm_run_guarded_(call);
        zhitm_end_next_(call);
    }
}

/** Reports a destructor that has failed, now or when its handle was released. */
static inline void zhitm_do_close_(zhit_call *call) {
    zhitm_page_ *page = call->page;
    zhitm_close_page_(page);
    if (page->close_error_name[0]) {
        zhit_raise(call, page->close_error_name, "%s", page->close_error_message);
        page->close_error_name[0] = 0;
    }
}

/** Closes after a call with `last`. Its reply may point into the objects, so it is written, and only F can undo it. */
static inline void zhitm_close_after_reply_(zhit_call *call) {
    int has_succeeded = !call->error_module;
    zhitm_do_close_(call);
    if (has_succeeded && call->error_module) {
        zhit_fail(call->hit, 1, call->page->error_message);
    }
}

/** Runs any request other than a method call. */
static inline void zhitm_do_other_(zhit_call *call) {
    zhitm_name_ action;
    zhitm_read_name_(call->request[ZHITM_KEY_DO_], action);
    if (strcmp(action, "list") == 0) {
        zhitm_do_list_(call);
    } else if (call->page->is_broadcast) {
        zhitm_fail_(call, ZHITM_VALUE_ERROR_, "cannot do %s in a broadcast: write call or list", action);
    } else if (strcmp(action, "open") == 0) {
        zhitm_do_open_(call);
    } else if (strcmp(action, "next") == 0) {
        zhitm_do_next_(call);
    } else if (strcmp(action, "close") == 0) {
        zhitm_do_close_(call);
    } else {
        zhitm_fail_(call, ZHITM_VALUE_ERROR_, "cannot do %s: write open, call, next, list, close or all", action);
    }
}

/** Ignores unknown numbers, because the server may have forgotten their handles. */
static inline int zhitm_release_(zhit_call *call) {
    for (const char *item = zhitm_first_(call->request[ZHITM_KEY_RELEASE_]); item; item = zhitm_next_(item)) {
        uint64_t number;
        if (!zhitm_read_natural_(item, &number)) {
            return zhitm_invalid_request_(call, "`release` must have the numbers of handles");
        }
        zhitm_handle_ *handle = zhitm_find_handle_(&call->page->handles, number);
        if (handle) {
            zhitm_drop_handle_(&call->page->handles, handle, 1);
        }
    }
    return 1;
}

/** Reads all but a stream, and releases the handles that the request lists. */
static inline int zhitm_read_request_(zhit_call *call) {
    return zhitm_read_keys_(call) && zhitm_check_keys_(call) && zhitm_release_(call) && zhitm_read_buffers_(call) &&
           (!call->request[ZHITM_KEY_PICKLE_] ||
            ZHITM_REFUSE_(call, ZHITM_VALUE_ERROR_,
                          "cannot use pickle: the server is written in C; remove pickle=True from the Pool"));
}

static inline void zhitm_do_all_(zhit_call *all);

static inline void zhitm_do_request_(zhit_call *call) {
    int is_read = zhitm_read_request_(call);
    if (is_read && zhitm_is_action_(call, "call")) {
        call->is_last = zhitm_begins_(call->request[ZHITM_KEY_LAST_], 't');
        zhitm_do_call_(call);
    } else if (zhitm_is_action_(call, "all") && !call->page->is_broadcast) {
        zhitm_do_all_(call);
    } else if (is_read && zhitm_read_end_(call)) {
        zhitm_do_other_(call);
    }
}

/** Writes the reply, and lets go of what only the reply has needed. */
static inline void zhitm_end_call_(zhit_call *call) {
    zhitm_page_ *page = call->page;
    if (!call->steps ||
        call->error_module) { /* in frames, the next method of `all` would count as a name for the logs */
        zhit_name_other_request_(call->hit);
    }
    zhit_no_parents(call);
    zhitm_reply_(call);
    if (call->memory || call->new_generator) {
        zhitm_pass_on_memory_(call);
    }
    zhitm_run_deferred_(&page->arena);
    if (call->error_module) {
        zhit_name_error_(call->hit, page->error_name);
    }
    if (call->first_handle && (call->error_module || !zhit_may_write_(call->hit))) { /* the caller never sees these */
        zhitm_drop_handles_(&page->handles, call->first_handle, 1);
    }
}

static inline void zhitm_clear_call_(zhitm_page_ *page) {
    zhitm_clear_arena_(&page->arena);
    zhitm_clear_buffer_(&page->results);
    zhitm_clear_buffer_(&page->collected);
}

/** Answers one request. For a broadcast, the request must already be in `page->line`. */
static inline void zhitm_answer_(zhitm_page_ *page, zhit_hit *hit) {
    zhit_call call;
    memset(&call, 0, sizeof call);
    call.page = page;
    call.hit = hit;
    page->arena.service = hit->service;
    call.has_more = !page->is_broadcast;
    zhitm_do_request_(&call);
    zhitm_end_call_(&call);
    if (call.is_last) {
        zhitm_close_after_reply_(&call);
    }
    zhitm_clear_call_(page);
    zhitm_clear_buffer_(&page->line);
}
