/* How a call fails. From here on, a function that returns 0 or NULL for an error has already recorded it. */

#define ZHITM_TYPE_ERROR_ "TypeError"
#define ZHITM_VALUE_ERROR_ "ValueError"

/** Returns 0 if the call has failed before. Otherwise the caller must write the message. */
static inline int zhitm_begin_error_(zhit_call *call, const char *module, const char *name) {
    if (call->error_module) {
        return 0;
    }
    call->error_module = module;
    snprintf(call->page->error_name, sizeof call->page->error_name, "%s", name && *name ? name : "Error");
    call->page->error_message[0] = 0;
    return 1;
}

ZHITM_PRINTF_(2, 0) static inline void zhitm_add_to_message_(zhit_call *call, const char *format, va_list values) {
    char *message = call->page->error_message;
    size_t length = strlen(message);
    if (vsnprintf(message + length, ZHIT_ERROR_MAX + 1 - length, format, values) < 0) {
        message[length] = 0;
    }
}

static inline void zhit_raise(zhit_call *call, const char *name, const char *format, ...) {
    if (zhitm_begin_error_(call, "native:", name)) {
        va_list values;
        va_start(values, format);
        zhitm_add_to_message_(call, format, values);
        va_end(values);
    }
}

/** Fails with a built-in Python exception. The message starts with the method's signature, if that is known yet. */
ZHITM_PRINTF_(3, 4) static inline void zhitm_fail_(zhit_call *call, const char *name, const char *format, ...) {
    if (!zhitm_begin_error_(call, "builtins:", name)) {
        return;
    }
    if (call->signature) {
        snprintf(call->page->error_message, sizeof call->page->error_message,
                 "cannot call %s: ", call->signature->plain);
    }
    va_list values;
    va_start(values, format);
    zhitm_add_to_message_(call, format, values);
    va_end(values);
}

/* A macro, because analyzers do not see the result of a variadic function. */
#define ZHITM_REFUSE_(...) (zhitm_fail_(__VA_ARGS__), 0)

static inline int zhitm_out_of_memory_(zhit_call *call) {
    return ZHITM_REFUSE_(call, "MemoryError", "the server is out of memory");
}

/** Allocates memory that lasts until the call ends. If memory runs out, fails the call and returns NULL. */
static inline void *zhitm_new_(zhit_call *call, size_t count, size_t size) {
    void *memory = count > SIZE_MAX / size ? NULL : zhitm_allocate_(&call->page->arena, count * size);
    if (!memory) {
        zhitm_out_of_memory_(call);
    }
    return memory;
}

/** Returns a copy of `count` items, with room for `room` items. */
static inline void *zhitm_enlarge_(zhit_call *call, const void *items, size_t count, size_t room, size_t size) {
    void *copy = zhitm_new_(call, room, size);
    return copy && items ? memcpy(copy, items, count * size) : copy;
}

/** Returns a copy that ends with a 0 byte. */
static inline char *zhitm_copy_text_(zhit_call *call, const char *text, size_t length) {
    char *copy = zhitm_keep_text_(&call->page->arena, text, length);
    if (!copy) {
        zhitm_out_of_memory_(call);
    }
    return copy;
}

static inline int zhit_has_failed(zhit_call *call) {
    return call->error_module != NULL;
}

static inline void zhitm_warn_once_(const zhitm_signature_ *method, zhitm_warning_ warning, const char *text) {
    if (ZHIT_INCREMENT_(&method->warnings[warning]) == 1) {
        fprintf(stderr, "zhit: warning: %s %s\n", method->plain, text);
        fflush(stderr);
    }
}

/** Ends the process, because a method contradicts its own tables. No caller can cause this. */
ZHITM_PRINTF_(2, 3)
ZHIT_NORETURN_ static inline void zhitm_abort_(const zhit_call *call, const char *format, ...) {
    va_list values;
    va_start(values, format);
    fprintf(stderr, "cannot run %s: ", call->signature->plain);
    vfprintf(stderr, format, values);
    fputs("\n", stderr);
    fflush(stderr);
    va_end(values);
    abort();
}
