/* The lock of a server on Linux, and the descriptors that wake its threads. */

typedef struct zhit_system_ {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    pthread_mutex_t accepting; /* only one thread accepts at a time, so that none blocks in accept */
    pthread_key_t task;        /* its destructor counts the exit of a thread */
    int stop;                  /* readable as soon as the server stops */
    sem_t accepted;            /* without lasting threads: the waiting thread has its connection */

    /* Only with lasting threads. */
    int queued;         /* readable while the queue has a Hit */
    int idle_set;       /* the epoll set of the idle lasting threads */
    int deputy_set;     /* the epoll set of the deputy */
    int is_queued;      /* what `queued` shows; guarded by `lock` */
    int deputy_accepts; /* whether `deputy_set` watches the listening socket; guarded by `lock` */
} zhit_system_;

static inline void zhit_acquire_(zhit_system_ *system) {
    pthread_mutex_lock(&system->lock);
}

static inline void zhit_release_(zhit_system_ *system) {
    pthread_mutex_unlock(&system->lock);
}

/** Releases the lock until another thread announces a change. */
static inline void zhit_await_change_(zhit_system_ *system) {
    pthread_cond_wait(&system->changed, &system->lock);
}

static inline void zhit_announce_change_(zhit_system_ *system) {
    pthread_cond_broadcast(&system->changed);
}
