/* Runs a method within `around`, or a destructor, and turns the exceptions of C++ into errors. */

/* This function must hold no resources, because the method may leave it with longjmp. */
static inline void zhit_run(zhit_call *call) {
    call->has_returned = 0;
    (call->generator ? zhitm_run_steps_ : call->signature->method->run)(call);
    call->has_returned = 1;
}

static inline void zhitm_run_around_(zhit_call *call) {
    const zhitm_service_ *service = call->page->service;
    void (*around)(zhit_call *) = call->page->is_broadcast ? service->around_broadcast : service->user.around;
    if (around) {
        around(call);
    } else {
        zhit_run(call);
    }
    if (!call->has_returned) {
        zhit_raise(call, "Aborted", "%s has not returned", call->signature->plain);
    }
}

#ifdef ZHITM_DEMANGLES_
/* Declared here because including <cxxabi.h> would claim the global name `abi` in the user's program. */
#define ZHITM_QUOTE_(prefix) #prefix
#define ZHITM_SYMBOL_(prefix, name) __asm__(ZHITM_QUOTE_(prefix) name) __attribute__((visibility("default")))
extern "C" std::type_info *zhitm_thrown_type_() ZHITM_SYMBOL_(__USER_LABEL_PREFIX__, "__cxa_current_exception_type");
extern "C" char *zhitm_demangle_(const char *, char *, size_t *, int *)
    ZHITM_SYMBOL_(__USER_LABEL_PREFIX__, "__cxa_demangle");
#endif

#ifdef ZHITM_CATCHES_
static inline void zhitm_raise_unknown_(zhit_call *call) {
#ifdef ZHITM_DEMANGLES_
    if (const std::type_info *type = zhitm_thrown_type_()) {
        char *name = zhitm_demangle_(type->name(), NULL, NULL, NULL);
        zhit_raise(call, "CppException", "an exception that is no std::exception: %s", name ? name : type->name());
        free(name);
    }
#endif
    zhit_raise(call, "CppException", "an exception that is no std::exception");
}

/** Turns the exceptions of `run` into errors of the call. */
static inline void zhitm_catch_(zhit_call *call, void (*run)(zhit_call *)) {
    try {
        run(call);
    } catch (const std::exception &exception) {
        zhit_raise(call, "CppException", "%s", exception.what());
    } catch (const std::string &text) {
        zhit_raise(call, "CppException", "%s", text.c_str());
    } catch (const char *text) {
        zhit_raise(call, "CppException", "%s", text ? text : "a null pointer");
    } catch (...) {
        if (!std::current_exception()) { /* pthread_exit is unwinding the stack, which must continue */
            throw;
        }
        zhitm_raise_unknown_(call);
    }
}

ZHIT_NORETURN_ static inline void zhitm_rethrow_(zhit_call *) {
    throw;
}

/** Logs the current exception, and keeps the first one for `close`. A call that is running keeps its own outcome. */
static inline void zhitm_on_failed_destructor_(zhitm_page_ *page, const zhit_type *type) {
    zhitm_page_ named = zhitm_page_();
    zhit_call call = zhit_call();
    call.page = &named;
    zhitm_catch_(&call, page->service->raise_current ? page->service->raise_current : zhitm_rethrow_);
    fprintf(stderr, "zhit: cannot close %s: %s: %s\n", type->name, named.error_name, named.error_message);
    fflush(stderr);
    if (!page->close_error_name[0]) {
        memcpy(page->close_error_name, named.error_name, sizeof named.error_name);
        memcpy(page->close_error_message, named.error_message, sizeof named.error_message);
    }
}
#endif

static inline void zhitm_run_guarded_(zhit_call *call) {
#ifdef ZHITM_CATCHES_
    zhitm_catch_(call, zhitm_run_around_);
#else
    zhitm_run_around_(call);
#endif
}

/** An exception stops here, so that the Hit's other objects are still destroyed. */
static inline void zhitm_run_destructor_(zhitm_page_ *page, const zhit_type *type, const zhitm_object_ *object) {
#ifdef ZHITM_CATCHES_
    try {
        object->destroy(object->destroyed);
    } catch (...) {
        zhitm_on_failed_destructor_(page, type);
    }
#else
    (void)page;
    (void)type;
    object->destroy(object->destroyed);
#endif
}
