/* Runs a method within `around`, and turns the exceptions of C++ into errors. */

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
#endif

static inline void zhitm_run_guarded_(zhit_call *call) {
#ifdef ZHITM_CATCHES_
    try {
        zhitm_run_around_(call);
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
#else
    zhitm_run_around_(call);
#endif
}
