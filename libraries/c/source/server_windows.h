/* How a server on Windows gets its connections. */

/** Waits for the next connection. Returns NULL if the server stops. */
static inline zhit_hit *zhit_accept_(zhit_service_ *service) {
    zhit_hit *hit = zhit_new_hit_(service);
    while (zhit_await_input_(service, hit->listener, -1)) {
        hit->fd = accept(hit->listener, NULL, NULL);
        if (hit->fd != ZHIT_NO_FD_) {
            SetHandleInformation((HANDLE)hit->fd, HANDLE_FLAG_INHERIT, 0);
            zhit_never_block_(hit->fd);
            zhit_tune_tcp_(hit->fd);
            return hit;
        }
        zhit_retry_later_("cannot accept a connection");
    }
    free(hit);
    return NULL;
}

static inline void zhit_check_teardown_(const zhit_server *server) {
    (void)server; /* Windows cannot read a signal's handler without replacing it */
}

static inline void zhit_show_state_(zhit_service_ *service) {
    if (service->queue) {
        zhit_announce_change_(&service->system);
    }
}

/* Here the deputy accepts all connections, so the lasting threads wait only for the queue. */
static inline zhit_hit *zhit_await_work_(zhit_service_ *service) {
    zhit_acquire_(&service->system);
    while (!service->queue && !zhit_is_stopping_(service)) {
        zhit_await_change_(&service->system);
    }
    zhit_release_(&service->system);
    return NULL;
}

static inline zhit_hit *zhit_await_deputy_work_(zhit_service_ *service) {
    return zhit_accept_(service);
}

static inline void *zhit_thread_(void *hit) {
    zhit_serve_hit_((zhit_hit *)hit);
    return NULL;
}

static inline int zhit_serve(const zhit_server *server, const char *address) {
    zhit_service_ service;
    if (!zhit_init_service_(&service, server)) {
        return 1;
    }
    if (!address) {
        fputs("cannot serve: a server on Windows needs an address; pass tcp://HOST:PORT to zhit_serve, and start "
              "zhit worker --connect HOST:PORT\n",
              stderr);
        return 1;
    }
    service.listener = zhit_listen_at_(address);
    service.is_tcp = 1;
    if (service.listener == ZHIT_NO_FD_) {
        return 1;
    }
    zhit_start_watchdog_(&service);
    if (zhit_has_lasting_threads_(&service.server)) {
        zhit_stop_at_signal_(&service);
        zhit_serve_lasting_(&service);
    } else {
        for (zhit_hit *hit; (hit = zhit_accept_(&service));) {
            zhit_start_thread_(&service, zhit_thread_, hit);
        }
    }
    int code = zhit_await_threads_(&service);
    zhit_join_(service.system.last_finished);
    exit(code);
}

static inline char *zhit_broadcast(zhit_hit *hit, const char *request, int *exit_code) {
    (void)request;
    (void)exit_code;
    zhit_fail(hit, 127, "cannot run zhit broadcast: zhit does not run on Windows");
    return NULL;
}
