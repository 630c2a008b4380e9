/* How a server on Windows starts its threads, and how Ctrl+C stops them. threads_linux.h describes these functions. */

#define ZHIT_STOP_CHECK_ 200 /* milliseconds between two checks for a stop, because select waits only for sockets */

static inline void zhit_retry_later_(const char *what) {
    fprintf(stderr, "%s: error %lu\n", what, GetLastError());
    Sleep(ZHIT_RETRY_AFTER_);
}

static inline void zhit_join_(HANDLE thread) {
    if (thread) {
        WaitForSingleObject(thread, INFINITE);
        CloseHandle(thread);
    }
}

/*
 * Destructors and DllMain still run after this function returns. To wait for them, each thread joins the one that
 * finished before it, and zhit_serve joins the last.
 */
static inline unsigned __stdcall zhit_run_task_(void *argument) {
    zhit_task_ *task = (zhit_task_ *)argument;
    zhit_service_ *service = task->service;
    task->function(task->argument);
    free(task);
    HANDLE self = OpenThread(SYNCHRONIZE, FALSE, GetCurrentThreadId());
    zhit_acquire_(&service->system);
    HANDLE before = service->system.last_finished;
    service->system.last_finished = self;
    service->threads--;
    zhit_announce_change_(&service->system);
    zhit_release_(&service->system);
    zhit_join_(before);
    return 0;
}

/* By default, a thread gets the same stack as the main thread. */
static inline int zhit_start_task_(zhit_task_ *task) {
    uintptr_t thread = _beginthreadex(NULL, 0, zhit_run_task_, task, 0, NULL);
    if (thread) {
        CloseHandle((HANDLE)thread);
    }
    return thread != 0;
}

/* Windows runs the handler of Ctrl+C on a thread of its own, so it may take the lock. */
static inline void zhit_stop_(zhit_service_ *service) {
    zhit_acquire_(&service->system);
    InterlockedExchange(&service->is_stopping, 1);
    zhit_announce_change_(&service->system);
    zhit_release_(&service->system);
}

static inline int zhit_await_input_(const zhit_service_ *service, zhit_fd_ fd, int milliseconds) {
    if (milliseconds >= 0 || !zhit_has_lasting_threads_(&service->server)) {
        return zhit_wait_(fd, ZHIT_READABLE_, milliseconds) || milliseconds < 0;
    }
    while (!zhit_is_stopping_(service) && !zhit_wait_(fd, ZHIT_READABLE_, ZHIT_STOP_CHECK_)) {
    }
    return !zhit_is_stopping_(service);
}

static inline zhit_service_ **zhit_own_stoppable_(void) {
    static zhit_service_ *service;
    return &service;
}

/* The C library has restored the default, so a second Ctrl+C ends the process at once. */
static inline void zhit_on_interrupt_(int number) {
    (void)number;
    zhit_stop_(*zhit_own_stoppable_());
}

static inline void zhit_stop_at_signal_(zhit_service_ *service) {
    *zhit_own_stoppable_() = service;
    void (*before)(int) = signal(SIGINT, zhit_on_interrupt_);
    if (before != SIG_DFL) { /* keep the user's handler; a second server restores the default */
        signal(SIGINT, before == zhit_on_interrupt_ ? SIG_DFL : before);
    }
}
