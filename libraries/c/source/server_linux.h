/* How a server on Linux gets its connections. */

/* The C library declares this function only with _GNU_SOURCE. */
extern int zhit_accept4_(int, struct sockaddr *, socklen_t *, int) __asm__("accept4");

/** Accepts a connection. On failure, it prints the reason, pauses, and returns 0. */
static inline int zhit_accept_(zhit_hit *hit) {
    hit->fd = zhit_accept4_(hit->listener, NULL, NULL, SOCK_CLOEXEC);
    if (hit->fd < 0) {
        if (errno != EINTR) {
            zhit_retry_later_("cannot accept a connection");
        }
        return 0;
    }
    if (hit->is_tcp) {
        zhit_tune_tcp_(hit->fd);
    }
    if (hit->service && hit->service->owes_ready) { /* no thread accepts before all have run `setup` */
        hit->service->owes_ready = 0;
        zhit_send_all_(hit->fd, "Y\0\0\0\0", ZHIT_HEAD_);
        const char *list = hit->service->list;
        if (list) {
            zhit_send_all_(hit->fd, list, ZHIT_HEAD_ + (size_t)zhit_get_number_(list + 1, 4));
        }
    }
    return 1;
}

/** Waits for the next connection, and serves it. */
static inline void *zhit_thread_(void *argument) {
    zhit_hit *hit = (zhit_hit *)argument;
    int has_connection = 0;
    while (!has_connection && zhit_await_input_(hit->service, hit->listener, -1)) {
        has_connection = zhit_accept_(hit);
    }
    sem_post(hit->accepted);
    if (has_connection) {
        zhit_serve_hit_(hit);
    } else {
        free(hit);
    }
    return NULL;
}

/** Gives each Hit a new thread until the server stops. The thread starts in advance, so no caller waits for it. */
static inline void zhit_serve_fresh_(zhit_service_ *service) {
    sem_init(&service->system.accepted, 0, 0);
    while (!zhit_is_stopping_(service)) {
        zhit_hit *hit = zhit_new_hit_(service);
        hit->accepted = &service->system.accepted;
        zhit_start_thread_(service, zhit_thread_, hit);
        while (sem_wait(&service->system.accepted)) { /* a signal can interrupt it */
        }
    }
}

/** Adds a descriptor to an epoll set, or changes its events. Returns 0 on failure. */
static inline int zhit_watch_(int set, int operation, int fd, uint32_t events) {
    struct epoll_event event;
    memset(&event, 0, sizeof event);
    event.events = events;
    event.data.fd = fd;
    return !epoll_ctl(set, operation, fd, &event);
}

/* Changing the deputy's epoll set does not wake the deputy, so a new Hit wakes only the thread that serves it. */
static inline void zhit_show_state_(zhit_service_ *service) {
    zhit_system_ *system = &service->system;
    int are_all_busy = service->busy == service->ready;
    if (are_all_busy != system->deputy_accepts) {
        zhit_watch_(system->deputy_set, EPOLL_CTL_MOD, service->listener, are_all_busy ? (uint32_t)EPOLLIN : 0);
        system->deputy_accepts = are_all_busy;
    }
    eventfd_t count;
    if (service->queue && !system->is_queued) {
        eventfd_write(system->queued, 1);
    } else if (!service->queue && system->is_queued) {
        eventfd_read(system->queued, &count);
    }
    system->is_queued = service->queue != NULL;
}

/** Waits for an event of a set. Returns a new connection, or NULL after any other event. */
static inline zhit_hit *zhit_await_connection_(zhit_service_ *service, int set) {
    zhit_hit *hit = zhit_new_hit_(service);
    struct epoll_event event;
    int has_connection = 0;
    if (epoll_wait(set, &event, 1, -1) == 1 && event.data.fd == service->listener) {
        pthread_mutex_lock(&service->system.accepting);
        has_connection = zhit_await_input_(service, service->listener, 0) && zhit_accept_(hit);
        pthread_mutex_unlock(&service->system.accepting);
        if (set == service->system.idle_set) { /* without EPOLLONESHOT, a connection would wake several threads */
            zhit_watch_(set, EPOLL_CTL_MOD, service->listener, EPOLLIN | EPOLLONESHOT);
        }
    }
    if (!has_connection) {
        free(hit);
        return NULL;
    }
    return hit;
}

static inline zhit_hit *zhit_await_work_(zhit_service_ *service) {
    return zhit_await_connection_(service, service->system.idle_set);
}

static inline zhit_hit *zhit_await_deputy_work_(zhit_service_ *service) {
    return zhit_await_connection_(service, service->system.deputy_set);
}

/* -std=c99 and -std=c11 hide this function and its struct, which begins with the handler. */
extern int zhit_read_action_(int, const void *, zhit_signal_handler_ *) __asm__("sigaction");
#define ZHIT_ACTION_WORDS_ 64 /* more than struct sigaction has in any C library */

/** Returns the handler of SIGTERM, without changing it. */
static inline zhit_signal_handler_ zhit_sigterm_handler_(void) {
    zhit_signal_handler_ action[ZHIT_ACTION_WORDS_] = {SIG_DFL};
    zhit_read_action_(SIGTERM, NULL, action);
    return action[0];
}

static inline void zhit_check_teardown_(const zhit_server *server) {
    zhit_signal_handler_ handler = zhit_sigterm_handler_();
    int matters = server->teardown && server->teardown != free; /* the exit frees memory anyway */
    if (matters && handler != SIG_DFL && handler != zhit_on_sigterm_) {
        fputs("zhit: warning: `teardown` may never run, because this program or a library handles or ignores SIGTERM; "
              "call signal(SIGTERM, SIG_DFL) between starting the library and serving, or, if `setup` starts it, save "
              "the handler with sigaction and restore it afterwards\n",
              stderr);
    }
}

/** Creates what only lasting threads need. Returns 0 and sets errno on failure. */
static inline int zhit_init_sets_(zhit_system_ *system, int listener) {
    return (system->queued = eventfd(0, EFD_CLOEXEC)) >= 0 && (system->idle_set = epoll_create1(EPOLL_CLOEXEC)) >= 0 &&
           (system->deputy_set = epoll_create1(EPOLL_CLOEXEC)) >= 0 &&
           zhit_watch_(system->idle_set, EPOLL_CTL_ADD, system->stop, EPOLLIN) &&
           zhit_watch_(system->idle_set, EPOLL_CTL_ADD, system->queued, EPOLLIN) &&
           zhit_watch_(system->idle_set, EPOLL_CTL_ADD, listener, EPOLLIN | EPOLLONESHOT) &&
           zhit_watch_(system->deputy_set, EPOLL_CTL_ADD, system->stop, EPOLLIN) &&
           zhit_watch_(system->deputy_set, EPOLL_CTL_ADD, listener, 0);
}

/** Creates the locks and descriptors of a service. Returns 0 and sets errno on failure. */
static inline int zhit_init_system_(zhit_service_ *service) {
    zhit_system_ *system = &service->system;
    pthread_mutex_init(&system->lock, NULL);
    pthread_mutex_init(&system->accepting, NULL);
    pthread_cond_init(&system->changed, NULL);
    errno = pthread_key_create(&system->task, zhit_end_task_);
    return !errno && (system->stop = eventfd(0, EFD_CLOEXEC)) >= 0 &&
           (!zhit_has_lasting_threads_(&service->server) || zhit_init_sets_(system, service->listener));
}

/** Like zhit_serve. `list` is the frame in which zhit_methods.h hands over its methods, or NULL. */
static inline int zhit_serve_listed_(const zhit_server *server, const char *address, const char *list) {
    zhit_service_ service;
    if (!zhit_init_service_(&service, server) || !zhit_preload_(address)) {
        return zhit_fail_start_();
    }
    service.listener = address ? zhit_listen_at_(address) : zhit_inherited_socket_();
    if (service.listener < 0) {
        return zhit_fail_start_();
    }
    service.is_tcp = address && zhit_has_scheme_(address);
    service.owes_ready = !address && getenv("ZHIT_READY");
    service.list = list;
    service.slots = address || zhit_is_below_debugger_() ? NULL : zhit_lend_(&service.slot_count);
    if (!zhit_init_system_(&service)) {
        perror("cannot serve");
        return zhit_fail_start_();
    }
    if (service.slots || (!address && getenv("ZHIT_SERVER_SOCKET"))) {
        service.server.exit_after_lost_ms = 0; /* the worker replaces a hung server, and lets its other Hits finish */
    }
    zhit_stop_at_signal_(&service);
    zhit_start_watchdog_(&service);
    if (zhit_has_lasting_threads_(&service.server)) {
        zhit_serve_lasting_(&service);
    } else {
        zhit_serve_fresh_(&service);
    }
    int code = zhit_await_threads_(&service);
    zhit_own_copy_()->exit_code = code;
    exit(code);
}

static inline int zhit_serve(const zhit_server *server, const char *address) {
    return zhit_serve_listed_(server, address, NULL);
}
