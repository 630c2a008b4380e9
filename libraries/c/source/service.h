/* What all threads of a server share. */

/** The state of one call of zhit_serve. */
struct zhit_service_ {
    zhit_server server;
    zhit_fd_ listener;
    int is_tcp;
    int owes_ready;    /* whether to send the ready frame on the next connection. One thread accepts at a time */
    const char *list;  /* the frame that follows it with the list of methods, or NULL */
    zhit_slot_ *slots; /* the shared memory of all slots, or NULL */
    size_t slot_count;
    size_t thread_limit; /* how many lasting threads there must be; 0: as many as Hits */
    long is_stopping;    /* atomic, because a signal handler sets it */
    zhit_system_ system;

    /* The lock of `system` guards the rest. */
    int exit_code;
    size_t threads; /* all threads that zhit.h has started, and that have not exited */
    size_t lasting; /* the lasting threads, including those still in `setup` */
    size_t ready;   /* the lasting threads whose `setup` has succeeded */
    size_t busy;    /* the lasting threads that have a connection */
    size_t hits;    /* the Hits that have a lasting thread, or wait for one */
    zhit_hit *queue;
    zhit_hit *watched; /* the Hits that the watchdog checks */
};

static inline int zhit_is_stopping_(const zhit_service_ *service) {
    return service && ZHIT_READ_FLAG_(&service->is_stopping);
}

/** Whether the threads serve one Hit after another. */
static inline int zhit_has_lasting_threads_(const zhit_server *server) {
    return server->setup || server->teardown;
}

/** The work of a new thread. */
typedef struct zhit_task_ {
    zhit_service_ *service;
    void *(*function)(void *);
    void *argument;
    int is_done;
} zhit_task_;

#define ZHIT_RETRY_AFTER_ 100 /* milliseconds before a retry after running out of memory, threads or descriptors */
