/* How a server on Windows gets its connections. */

static inline unsigned __stdcall zhit_thread_(void *hit) {
    zhit_serve_hit_((zhit_hit *)hit);
    return 0;
}

static inline void zhit_retry_later_(const char *what, int code) {
    fprintf(stderr, "%s: error %d\n", what, code);
    Sleep(ZHIT_RETRY_AFTER_);
}

/** Waits for the next connection, and starts its thread. */
static inline void zhit_accept_(const zhit_server *server, zhit_fd_ listener) {
    zhit_hit *hit;
    while (!(hit = zhit_new_hit_(server))) {
        zhit_retry_later_("cannot wait for a Hit", ENOMEM);
    }
    while ((hit->fd = accept(listener, NULL, NULL)) == ZHIT_NO_FD_) {
        zhit_retry_later_("cannot accept a connection", zhit_last_error_());
    }
    hit->is_tcp = 1;
    SetHandleInformation((HANDLE)hit->fd, HANDLE_FLAG_INHERIT, 0);
    zhit_never_block_(hit->fd);
    zhit_tune_tcp_(hit->fd);
    uintptr_t thread;
    while (!(thread = _beginthreadex(NULL, 0, zhit_thread_, hit, 0, NULL))) {
        zhit_retry_later_("cannot start a thread", errno);
    }
    CloseHandle((HANDLE)thread);
}

static inline int zhit_serve(const zhit_server *server, const char *address) {
    if (!zhit_is_valid_server_(server)) {
        return 1;
    }
    if (!address) {
        fputs("cannot serve: a server on Windows needs an address; pass tcp://HOST:PORT to zhit_serve, and start "
              "zhit worker --connect HOST:PORT\n",
              stderr);
        return 1;
    }
    zhit_fd_ listener = zhit_listen_at_(address);
    if (listener == ZHIT_NO_FD_) {
        return 1;
    }
    for (;;) {
        zhit_accept_(server, listener);
    }
}

static inline char *zhit_broadcast(zhit_hit *hit, const char *request, int *exit_code) {
    (void)request;
    (void)exit_code;
    zhit_fail(hit, 127, "cannot run zhit broadcast: zhit does not run on Windows");
    return NULL;
}
