/* How a server on Linux starts its threads, and how SIGTERM stops them. */

/** The stack of a thread if the main thread's stack is unlimited, in bytes. Only the used part takes memory. */
#define ZHIT_UNLIMITED_STACK_ ((size_t)(sizeof(void *) < 8 ? 16 : 256) << 20)
/** Extra room for thread-local variables, which the C library stores on every stack except the main thread's. */
#define ZHIT_STACK_MARGIN_ ((size_t)256 << 10)

static inline void zhit_retry_later_(const char *what) {
    perror(what);
    poll(NULL, 0, ZHIT_RETRY_AFTER_);
}

/** Counts a thread's exit. Defers itself to the second round of key destructors, so that the user's run first. */
static inline void zhit_end_task_(void *argument) {
    zhit_task_ *task = (zhit_task_ *)argument;
    zhit_service_ *service = task->service;
    if (!task->is_done) {
        task->is_done = 1;
        pthread_setspecific(service->system.task, task);
        return;
    }
    free(task);
    zhit_acquire_(&service->system);
    service->threads--;
    zhit_announce_change_(&service->system);
    zhit_release_(&service->system);
}

static inline void *zhit_run_task_(void *argument) {
    zhit_task_ *task = (zhit_task_ *)argument;
    pthread_setspecific(task->service->system.task, task);
    return task->function(task->argument);
}

/** Returns how much stack the main thread may use, in bytes. */
static inline size_t zhit_main_stack_(void) {
    struct rlimit limit;
    int is_unlimited = getrlimit(RLIMIT_STACK, &limit) || limit.rlim_cur == RLIM_INFINITY;
    return is_unlimited ? ZHIT_UNLIMITED_STACK_ : (size_t)limit.rlim_cur;
}

/** Starts a thread, which frees `task`. Returns 0 and sets errno on failure. */
static inline int zhit_start_task_(zhit_task_ *task) {
    pthread_t thread;
    pthread_attr_t attributes;
    size_t usual = 0;
    size_t wanted = zhit_main_stack_() + ZHIT_STACK_MARGIN_;
    pthread_attr_init(&attributes);
    pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
    pthread_attr_getstacksize(&attributes, &usual);
    pthread_attr_setstacksize(&attributes, wanted > usual ? wanted : usual);
    int error = pthread_create(&thread, &attributes, zhit_run_task_, task);
    pthread_attr_destroy(&attributes);
    errno = error;
    return !error;
}

/** Tells all threads to stop. A signal handler may call this. */
static inline void zhit_stop_(zhit_service_ *service) {
    __atomic_store_n(&service->is_stopping, 1, __ATOMIC_SEQ_CST);
    eventfd_write(service->system.stop, 1);
}

/** Waits for input. A timeout of -1 means no limit. Returns 0 if none arrived, or if the server is stopping. */
static inline int zhit_await_input_(const zhit_service_ *service, int fd, int milliseconds) {
    struct pollfd ends[2] = {{fd, POLLIN, 0}, {service ? service->system.stop : -1, POLLIN, 0}};
    int count;
    do {
        count = poll(ends, 2, milliseconds);
    } while (count < 0 && errno == EINTR && milliseconds <= 0); /* frequent signals must not extend a limit */
    return (count > 0 || milliseconds < 0) && !ends[1].revents;
}

/** The server that SIGTERM stops, and its process. */
typedef struct zhit_stoppable_ {
    zhit_service_ *service;
    long process;
} zhit_stoppable_;

static inline zhit_stoppable_ *zhit_own_stoppable_(void) {
    static zhit_stoppable_ stoppable;
    return &stoppable;
}

typedef void (*zhit_signal_handler_)(int);

/* With -std=c99 or -std=c11, the name `signal` means a variant whose handlers interrupt `read` and `write`. */
extern zhit_signal_handler_ zhit_signal_(int, zhit_signal_handler_) __asm__("signal");

/* Those modes also hide this declaration. */
extern long zhit_syscall_(long, ...) __asm__("syscall");

static inline void zhit_on_sigterm_(int number) {
    zhit_stoppable_ *stoppable = zhit_own_stoppable_();
    int error = errno;
    zhit_signal_(number, SIG_DFL); /* a second SIGTERM ends the process at once */
    if (__atomic_load_n(&stoppable->process, __ATOMIC_SEQ_CST) == zhit_process_()) {
        zhit_stop_(__atomic_load_n(&stoppable->service, __ATOMIC_SEQ_CST));
    } else {
        raise(number); /* a forked child that still has this handler */
    }
    errno = error;
}

/** Returns a numeric field of /proc/self/status, or 0. `name` includes the colon. */
static inline uint64_t zhit_status_(const char *name, int base) {
    uint64_t number = 0;
    FILE *status = fopen("/proc/self/status", "re");
    if (!status) {
        return 0;
    }
    char line[128];
    while (!number && fgets(line, sizeof line, status)) {
        if (strncmp(line, name, strlen(name)) == 0) {
            number = strtoull(line + strlen(name), NULL, base);
        }
    }
    fclose(status);
    return number;
}

/** Whether the user handles or ignores SIGTERM. */
static inline int zhit_user_has_sigterm_(void) {
#ifdef SA_NOCLDSTOP
    struct sigaction action;
#ifdef __clang__
#pragma clang diagnostic push
#pragma clang diagnostic ignored "-Wdisabled-macro-expansion" /* glibc defines sa_handler by its own name */
#endif
    return sigaction(SIGTERM, NULL, &action) || (action.sa_handler != SIG_DFL && action.sa_handler != zhit_on_sigterm_);
#ifdef __clang__
#pragma clang diagnostic pop
#endif
#else /* with -std=c99 or -std=c11 */
    return (int)((zhit_status_("SigCgt:", 16) | zhit_status_("SigIgn:", 16)) >> (SIGTERM - 1) & 1);
#endif
}

/** Restores SIGTERM's default action in a forked child. Without sigaction, the handler stays and imitates it. */
static inline void zhit_reset_sigterm_(void) {
#ifdef SA_NOCLDSTOP
    if (!zhit_user_has_sigterm_()) {
        zhit_signal_(SIGTERM, SIG_DFL);
    }
#endif
}

/** Makes SIGTERM shut this server down cleanly, unless the user handles or ignores the signal. */
static inline void zhit_stop_at_signal_(zhit_service_ *service) {
    zhit_stoppable_ *stoppable = zhit_own_stoppable_();
    if (zhit_user_has_sigterm_()) {
        return;
    }
    /*
     * A second server restores the default action. Otherwise one server could run the exit handlers while the other is
     * still in a call.
     */
    int is_second = __atomic_load_n(&stoppable->process, __ATOMIC_SEQ_CST) == zhit_process_();
    __atomic_store_n(&stoppable->service, service, __ATOMIC_SEQ_CST);
    __atomic_store_n(&stoppable->process, zhit_process_(), __ATOMIC_SEQ_CST);
    pthread_atfork(NULL, NULL, zhit_reset_sigterm_);
    zhit_signal_(SIGTERM, is_second ? SIG_DFL : zhit_on_sigterm_);
}
