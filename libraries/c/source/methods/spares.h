/*
 * Large blocks that calls have freed, and that later calls of any page reuse. New memory costs a page fault for each 4
 * KiB. A thread frees the blocks that stay unused, and runs only while there are any.
 */

#define ZHITM_LARGE_ ((size_t)128 << 10) /* malloc reuses smaller blocks by itself */
#define ZHITM_SPARES_ 32
#define ZHITM_SWEEP_MS_ 100

typedef struct zhitm_large_ {
    void *memory;
    size_t size;
    int unused_ms;
} zhitm_large_;

typedef struct zhitm_spares_ {
    long lock;                          /* a call never waits for it, and uses other memory instead */
    zhitm_large_ blocks[ZHITM_SPARES_]; /* the oldest first */
    size_t count;
    size_t bytes;
    zhit_service_ *sweeper; /* the service of the thread, while that runs */
} zhitm_spares_;

/* glibc's free would keep up to 64 MiB for each thread. */
static inline void *zhitm_map_(size_t size) {
#ifdef MAP_ANONYMOUS
    void *memory = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    return memory == MAP_FAILED ? NULL : memory;
#else
    return malloc(size);
#endif
}

static inline void zhitm_unmap_(zhitm_large_ block) {
#ifdef MAP_ANONYMOUS
    munmap(block.memory, block.size);
#else
    free(block.memory);
#endif
}

/** The caller has the lock. */
static inline zhitm_large_ zhitm_remove_spare_(zhitm_spares_ *spares, size_t index) {
    zhitm_large_ block = spares->blocks[index];
    spares->bytes -= block.size;
    memmove(spares->blocks + index, spares->blocks + index + 1, (--spares->count - index) * sizeof block);
    return block;
}

/** If no spare block fits, the oldest one is freed, so that growing values do not pile blocks up. */
static inline zhitm_large_ zhitm_take_large_(zhitm_spares_ *spares, size_t size) {
    zhitm_large_ block = {NULL, 0, 0};
    if (zhit_try_lock_(&spares->lock)) {
        size_t index = 0;
        for (size_t i = 0; i < spares->count; i++) {
            index = spares->blocks[i].size >= size && spares->blocks[i].size / 4 <= size ? i : index;
        }
        if (spares->count > 0 && spares->blocks[index].size / 4 <= size) {
            block = zhitm_remove_spare_(spares, index);
        }
        zhit_unlock_(&spares->lock);
    }
    if (block.size < size) {
        if (block.memory) {
            zhitm_unmap_(block);
        }
        block.size = size + (size < ZHIT_SPARE_MAX / 2 ? size / 8 : 0); /* the next value may be a little longer */
        block.memory = zhitm_map_(block.size);
    }
    return block;
}

static inline void *zhitm_sweep_spares_(void *argument) {
    zhitm_spares_ *spares = (zhitm_spares_ *)argument;
#ifndef _WIN32
    prctl(PR_SET_NAME, "zhit spares", 0, 0, 0); /* it has inherited the name of a slot */
#endif
    for (const zhit_service_ *service = spares->sweeper; service && !zhit_is_stopping_(service);) {
        zhit_pause_(ZHITM_SWEEP_MS_);
        if (zhit_try_lock_(&spares->lock)) {
            for (size_t i = spares->count; i-- > 0;) {
                if ((spares->blocks[i].unused_ms += ZHITM_SWEEP_MS_) > ZHIT_SPARE_MS) {
                    zhitm_unmap_(zhitm_remove_spare_(spares, i));
                }
            }
            service = spares->sweeper = spares->count > 0 ? spares->sweeper : NULL;
            zhit_unlock_(&spares->lock);
        }
    }
    return NULL;
}

static inline void zhitm_put_large_(zhitm_spares_ *spares, zhit_service_ *service, zhitm_large_ block) {
    int is_kept = 0;
    if (service && block.size <= ZHIT_SPARE_MAX && zhit_try_lock_(&spares->lock)) {
        if (!spares->sweeper) {
            spares->sweeper = service;
            if (!zhit_try_thread_(service, zhitm_sweep_spares_, spares)) {
                spares->sweeper = NULL;
            }
        }
        is_kept = spares->sweeper && spares->count < ZHITM_SPARES_ && spares->bytes + block.size <= ZHIT_SPARE_MAX;
        if (is_kept) {
            spares->blocks[spares->count++] = block;
            spares->bytes += block.size;
        }
        zhit_unlock_(&spares->lock);
    }
    if (!is_kept) {
        zhitm_unmap_(block);
    }
}
