/* A generator is one of its Hit's objects. Each `next` request reads one item or a batch. */

struct zhitm_generator_ {
    void *state;
    int (*step)(zhit_call *call, void *state);
    void (*destroy)(void *state);
    const zhitm_signature_ *signature;
    void *self;
    zhitm_arena_ arena; /* the memory of the call that returned this generator */
    int is_done;

    /* An error that is held back until the caller has received the items before it. */
    const char *error_module;
    const char *error_name;
    const char *error_message;
};

static inline void zhitm_free_generator_(void *pointer) {
    zhitm_generator_ *generator = (zhitm_generator_ *)pointer;
    if (generator->destroy) {
        generator->destroy(generator->state);
    }
    zhitm_free_arena_(&generator->arena);
    free(generator);
}

static inline void zhit_return_generator(zhit_call *call, void *state, int (*step)(zhit_call *call, void *state),
                                         void (*destroy)(void *state)) {
    if (call->generator || call->new_generator) {
        zhitm_abort_(call, "it returns two generators, or one as an item; return a handle whose method returns it");
    }
    zhitm_generator_ *generator = (zhitm_generator_ *)calloc(1, sizeof *generator);
    zhitm_typed_ typed = {&call->page->service->generator_type, generator};
    zhitm_object_ *object = generator ? zhitm_new_handle_(call, typed) : NULL;
    if (!object) {
        zhitm_out_of_memory_(call);
        free(generator);
        if (destroy) {
            destroy(state);
        }
        return;
    }
    generator->state = state;
    generator->step = step;
    generator->destroy = destroy;
    generator->signature = call->signature;
    generator->self = call->self;
    /* Leave `owner` as inherited from the first parent, because borrowed items belong to that owner. */
    object->destroy = zhitm_free_generator_;
    object->destroyed = generator;
    call->new_generator = call->last_handle;
    if (call->steps) {
        zhitm_fail_(call, ZHITM_TYPE_ERROR_,
                    "it returns a generator, which would never run, because the Hit closes after these calls; return "
                    "a list, or make the calls one by one. The method has run");
    }
    zhitm_buffer_ *line = zhitm_begin_result_(call);
    zhitm_add_plain_(line, "{\"$\":\"generator\",\"v\":");
    zhitm_add_digits_(line, call->last_handle, 10);
    zhitm_add_plain_(line, ",\"batch\":true}");
}

/**
 * Hands a finished call's allocations to the object from zhit_keep_memory, or else to the generator that it returned,
 * whose iterator may point into them.
 */
static inline void zhitm_pass_on_memory_(zhit_call *call) {
    const zhitm_handle_ *handle = zhitm_find_handle_(&call->page->handles, call->new_generator);
    if (call->memory) {
        *(zhitm_arena_ *)call->memory->pointer = zhitm_take_arena_(&call->page->arena);
        call->memory->handle_count = 0;
        zhitm_collect_(&call->page->handles.objects, call->memory, 1);
    } else if (handle && handle->object->type) {
        ((zhitm_generator_ *)handle->object->pointer)->arena = zhitm_take_arena_(&call->page->arena);
    }
}

/** Ends the generator but keeps its state, because items may point into it. */
static inline void zhitm_close_generator_(zhitm_generator_ *generator) {
    generator->is_done = 1;
    generator->error_module = NULL;
}

/**
 * Whether to end the batch. There is no time limit, because a replay must produce the same batches. Half of the handles
 * are left for the calls in the caller's loop.
 */
static inline int zhitm_is_batch_full_(const zhit_call *call) {
    return call->result_count >= call->batch || call->page->results.length + call->part_bytes >= ZHIT_BATCH_BYTES ||
           (call->first_handle && call->page->handles.held >= ZHIT_HANDLES_MAX / 2);
}

/** This runs in place of a method, so it may be left by longjmp. */
static inline void zhitm_run_steps_(zhit_call *call) {
    do {
        zhitm_mark_ mark = {call->result_count, call->page->results.length, call->last_part, call->last_handle};
        call->before_item = mark;
        call->is_done = !call->generator->step(call, call->generator->state);
        zhitm_check_utf8_(call);
        if (!call->error_module && call->result_count != mark.result_count + !call->is_done) {
            zhitm_abort_(call, "each step of its generator must return one item and 1, or no item and 0");
        }
    } while (!call->error_module && !call->is_done && !zhitm_is_batch_full_(call) && zhitm_self_object_(call));
}

/** Removes the item that has failed, and keeps its error for the next request. */
static inline void zhitm_postpone_error_(zhit_call *call) {
    zhitm_generator_ *generator = call->generator;
    zhitm_page_ *page = call->page;
    generator->error_name = zhitm_keep_text_(&generator->arena, page->error_name, strlen(page->error_name));
    generator->error_message = zhitm_keep_text_(&generator->arena, page->error_message, strlen(page->error_message));
    if (generator->error_name && generator->error_message) {
        generator->error_module = call->error_module;
        call->error_module = NULL;
        call->depth = 0;
        call->column.is_open = 0;
        call->is_done = 0;
        call->result_count = call->before_item.result_count;
        page->results.length = call->before_item.length;
        page->results.is_lossy = 0;
        zhitm_drop_parts_after_(call, call->before_item.last_part);
        if (call->first_handle) {
            uint64_t last = call->before_item.last_handle;
            zhitm_drop_handles_(&page->handles, last ? last + 1 : call->first_handle, 1);
        }
    }
}

/** Returns whether steps must run. */
static inline int zhitm_begin_next_(zhit_call *call) {
    zhitm_object_ *object = zhitm_self_object_(call);
    if (!object || object->type != &call->page->service->generator_type) {
        return ZHITM_REFUSE_(call, ZHITM_VALUE_ERROR_,
                             "cannot do next: the generator is released, a method has destroyed it, or it belongs to "
                             "another Hit");
    }
    uint64_t batch = 1;
    call->is_list = call->request[ZHITM_KEY_BATCH_] != NULL;
    if (call->is_list && (!zhitm_read_natural_(call->request[ZHITM_KEY_BATCH_], &batch) || batch == 0)) {
        return zhitm_invalid_request_(call, "`batch` must be a number from 1");
    }
    zhitm_generator_ *generator = (zhitm_generator_ *)object->pointer;
    call->batch = batch < ZHIT_BATCH_MAX ? (size_t)batch : ZHIT_BATCH_MAX;
    call->generator = generator;
    call->signature = generator->signature;
    call->self = generator->self;
    call->is_done = generator->is_done;
    if (generator->error_module && zhitm_begin_error_(call, generator->error_module, generator->error_name)) {
        snprintf(call->page->error_message, sizeof call->page->error_message, "%s", generator->error_message);
        generator->error_module = NULL;
    }
    zhitm_read_accept_(call);
    return !generator->is_done && zhitm_use_object_(call, object);
}

/** An error ends a generator. `around` may have forgotten all handles, including this one. */
static inline void zhitm_end_next_(zhit_call *call) {
    if (zhitm_self_object_(call)) {
        call->generator->is_done = call->is_done || call->error_module;
        if (call->error_module && call->before_item.result_count > 0) {
            zhitm_postpone_error_(call);
        }
    }
}
