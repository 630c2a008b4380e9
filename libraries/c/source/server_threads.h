/**
 * The threads of a server. With `setup` or `teardown`, it has lasting threads, which serve one Hit after another.
 *
 * Only the first frame shows whether a connection is a Hit, a probe or a broadcast. An idle lasting thread accepts a
 * connection itself, and keeps it if it soon proves to be a Hit. While all lasting threads are busy, an extra thread
 * called the deputy accepts instead. Every connection that a lasting thread does not keep gets a short-lived thread,
 * which answers a probe or broadcast, or queues a Hit for the lasting threads.
 */

/** How many milliseconds a lasting thread waits for the first frame. Most callers send it at once. */
#define ZHIT_FIRST_FRAME_WITHIN_ 10

/* Each platform defines the next four functions. */

/** Warns if the signal that stops the server would skip `teardown`. */
static inline void zhit_check_teardown_(const zhit_server *server);

/** Tells the waiting threads that `queue`, `ready` or `busy` has changed. The caller has the lock. */
static inline void zhit_show_state_(zhit_service_ *service);

/** Returns a new connection for an idle lasting thread, or NULL if the queue or `is_stopping` needs checking. */
static inline zhit_hit *zhit_await_work_(zhit_service_ *service);

/** Returns a new connection for the deputy, or NULL if `is_stopping` needs checking. */
static inline zhit_hit *zhit_await_deputy_work_(zhit_service_ *service);

/** Runs a function on a new thread. Returns 0 if the system allows none. */
static inline int zhit_try_thread_(zhit_service_ *service, void *(*function)(void *), void *argument) {
    zhit_task_ *task = (zhit_task_ *)calloc(1, sizeof *task);
    if (!task) {
        return 0;
    }
    task->service = service;
    task->function = function;
    task->argument = argument;
    zhit_acquire_(&service->system);
    service->threads++;
    zhit_release_(&service->system);
    if (zhit_start_task_(task)) {
        return 1;
    }
    free(task);
    zhit_acquire_(&service->system);
    service->threads--;
    zhit_release_(&service->system);
    return 0;
}

/** The same, but it waits until the system allows one. */
static inline void zhit_start_thread_(zhit_service_ *service, void *(*function)(void *), void *argument) {
    while (!zhit_try_thread_(service, function, argument)) {
        zhit_retry_later_("cannot start a thread");
    }
}

static inline void zhit_start_watchdog_(zhit_service_ *service) {
    if (service->server.exit_after_lost_ms > 0) {
        zhit_start_thread_(service, zhit_watchdog_thread_, service);
    }
}

/** Waits until the other threads have finished their tasks. Returns the exit code. */
static inline int zhit_await_threads_(zhit_service_ *service) {
    zhit_acquire_(&service->system);
    while (service->threads > 0) {
        zhit_await_change_(&service->system);
    }
    int code = service->exit_code;
    zhit_release_(&service->system);
    return code;
}

static inline void *zhit_lasting_thread_(void *service);

/** Counts a new Hit. If there is no thread limit and all lasting threads are taken, starts another one. */
static inline void zhit_count_hit_(zhit_service_ *service) {
    zhit_acquire_(&service->system);
    service->hits++;
    int needs_thread = !service->thread_limit && service->hits > service->lasting;
    service->lasting += (size_t)needs_thread;
    zhit_release_(&service->system);
    if (needs_thread) {
        zhit_start_thread_(service, zhit_lasting_thread_, service);
    }
}

static inline void zhit_enqueue_(zhit_service_ *service, zhit_hit *hit) {
    zhit_acquire_(&service->system);
    zhit_hit **end = &service->queue;
    while (*end) {
        end = &(*end)->next;
    }
    *end = hit;
    zhit_show_state_(service);
    zhit_release_(&service->system);
}

/** Returns the Hit that has waited longest, or NULL. */
static inline zhit_hit *zhit_dequeue_(zhit_service_ *service) {
    zhit_acquire_(&service->system);
    zhit_hit *hit = service->queue;
    if (hit) {
        service->queue = hit->next;
        zhit_show_state_(service);
    }
    zhit_release_(&service->system);
    return hit;
}

/** A short-lived thread: answers a probe or a broadcast, or passes a Hit to the lasting threads. */
static inline void *zhit_sorting_thread_(void *argument) {
    zhit_hit *hit = (zhit_hit *)argument;
    if (zhit_greet_(hit, -1) && zhit_is_hit_(hit)) {
        zhit_count_hit_(hit->service);
        zhit_enqueue_(hit->service, hit);
    } else {
        zhit_serve_hit_(hit);
    }
    return NULL;
}

/** Serves a connection on a lasting thread if it is a Hit. Otherwise, a short-lived thread gets it. */
static inline void zhit_take_connection_(zhit_service_ *service, zhit_hit *hit) {
    int is_counted = hit->is_greeted; /* it comes from the queue */
    zhit_acquire_(&service->system);
    service->busy++;
    zhit_show_state_(service);
    zhit_release_(&service->system);

    int is_hit = is_counted || (zhit_greet_(hit, ZHIT_FIRST_FRAME_WITHIN_) && zhit_is_hit_(hit));
    if (is_hit && !is_counted) {
        zhit_count_hit_(service);
    }
    if (is_hit) {
        zhit_run_hit_(hit);
    }

    /* The thread must count as idle before the worker sees the end of the Hit, and sends the next one. */
    zhit_acquire_(&service->system);
    service->busy--;
    service->hits -= (size_t)is_hit;
    zhit_show_state_(service);
    zhit_release_(&service->system);
    if (is_hit) {
        zhit_free_hit_(hit);
    } else {
        zhit_start_thread_(service, zhit_sorting_thread_, hit);
    }
}

/** Runs `setup` on this thread. If it fails, this stops the server, and returns 0. */
static inline int zhit_set_up_(zhit_service_ *service, void **context) {
    *context = service->server.context;
    int code = service->server.setup ? service->server.setup(service->server.context, context) : 0;
    if (code) {
        fprintf(stderr, "cannot serve: the function `setup` has failed with %d\n", code);
        zhit_stop_(service);
    }
    zhit_acquire_(&service->system);
    if (code) {
        service->exit_code = 1;
    } else {
        service->ready++;
        if (service->ready == (service->thread_limit ? service->thread_limit : 1)) { /* the last initial `setup` */
            zhit_check_teardown_(&service->server);
        }
        zhit_show_state_(service);
    }
    zhit_announce_change_(&service->system);
    zhit_release_(&service->system);
    return !code;
}

/** Waits until the first threads are ready. So the worker's probe proves that `setup` has succeeded on all of them. */
static inline void zhit_await_setup_(zhit_service_ *service) {
    zhit_acquire_(&service->system);
    while ((service->ready == 0 || service->ready < service->thread_limit) && !zhit_is_stopping_(service)) {
        zhit_await_change_(&service->system);
    }
    zhit_release_(&service->system);
}

/** Serves one Hit after another until the server stops. Then runs `teardown`. */
static inline void zhit_serve_hits_(zhit_service_ *service, void *context) {
    zhit_await_setup_(service);
    while (!zhit_is_stopping_(service)) {
        zhit_hit *hit = zhit_dequeue_(service);
        if (hit || (hit = zhit_await_work_(service))) {
            hit->thread_context = &context;
            zhit_take_connection_(service, hit);
        }
    }
    if (service->server.teardown) {
        service->server.teardown(context);
    }
}

static inline void *zhit_lasting_thread_(void *service) {
    void *context;
    if (zhit_set_up_((zhit_service_ *)service, &context)) {
        zhit_serve_hits_((zhit_service_ *)service, context);
    }
    return NULL;
}

static inline void *zhit_deputy_thread_(void *argument) {
    zhit_service_ *service = (zhit_service_ *)argument;
    zhit_await_setup_(service);
    while (!zhit_is_stopping_(service)) {
        zhit_hit *hit = zhit_await_deputy_work_(service);
        if (hit) {
            zhit_start_thread_(service, zhit_sorting_thread_, hit);
        }
    }
    return NULL;
}

/** Serves with lasting threads until the server stops. With one slot, the calling thread is the lasting one. */
static inline void zhit_serve_lasting_(zhit_service_ *service) {
    long slots = zhit_number_of_variable_("ZHIT_SLOTS");
    size_t count = slots > 0 ? (size_t)slots : 1;
    void *context;
    service->thread_limit = slots > 0 ? count : 0;
    service->lasting = count;
    if (slots != 1) {
        for (size_t i = 0; i < count; i++) {
            zhit_start_thread_(service, zhit_lasting_thread_, service);
        }
        zhit_deputy_thread_(service);
    } else if (zhit_set_up_(service, &context)) {
        zhit_start_thread_(service, zhit_deputy_thread_, service);
        zhit_serve_hits_(service, context);
    }
}
