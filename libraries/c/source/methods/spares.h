/*
 * Caches large blocks for later calls, because fresh memory costs a page fault for every 4 KiB. A library may wrongly
 * keep a pointer to an argument, so a block's address range stays reserved for its Hit until that ends. A sweeper
 * thread, which runs only while there are spare blocks, frees those that go unused.
 */

#define ZHITM_LARGE_ ((size_t)128 << 10) /* malloc reuses smaller blocks by itself */
#define ZHITM_SPARES_ 32
#define ZHITM_SWEEP_MS_ 100

typedef struct zhitm_large_ {
    struct zhitm_large_ **page; /* the block list of the Hit that owns it; NULL once that Hit has ended */
    struct zhitm_large_ *next;  /* in this list */
    void *memory;
    size_t size;
    long is_taken; /* set while a call or the cache holds it. Otherwise only its address range is reserved */
    int unused_ms;
} zhitm_large_;

typedef struct zhitm_spares_ {
    long lock;                           /* a call never waits for it, and uses other memory instead */
    zhitm_large_ *blocks[ZHITM_SPARES_]; /* the oldest first */
    size_t count;
    size_t bytes;
    zhit_service_ *sweeper; /* the sweeper thread's service; NULL unless that thread is running */
} zhitm_spares_;

/* With -std=c99 or -std=c11, glibc hides this flag. Linux gives it another number only on a few processors. */
#if defined(MAP_ANONYMOUS)
#define ZHITM_ANONYMOUS_ MAP_ANONYMOUS
#elif defined(__linux__) && !defined(__mips__) && !defined(__alpha__) && !defined(__hppa__) && !defined(__xtensa__)
#define ZHITM_ANONYMOUS_ 0x20
#endif

/* glibc's free would keep up to 64 MiB for each thread. */
#if defined(_WIN32)
#define ZHITM_FILL_BLOCK_(at, size) VirtualAlloc(at, size, MEM_COMMIT, PAGE_READWRITE)
#define ZHITM_EMPTY_BLOCK_(at, size) VirtualFree(at, size, MEM_DECOMMIT)
#define ZHITM_FREE_BLOCK_(at, size) VirtualFree(at, 0, MEM_RELEASE)
#elif defined(ZHITM_ANONYMOUS_)
static inline void *zhitm_map_(void *at, size_t size) {
    void *memory = at ? at : mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | ZHITM_ANONYMOUS_, -1, 0);
    return memory == MAP_FAILED || (at && mprotect(at, size, PROT_READ | PROT_WRITE) != 0) ? NULL : memory;
}
#define ZHITM_FILL_BLOCK_ zhitm_map_
#define ZHITM_EMPTY_BLOCK_(at, size) (void)mmap(at, size, PROT_NONE, MAP_PRIVATE | MAP_FIXED | ZHITM_ANONYMOUS_, -1, 0)
#define ZHITM_FREE_BLOCK_ munmap
#else /* the memory stays until the end of its Hit */
#define ZHITM_FILL_BLOCK_(at, size) ((at) ? (at) : malloc(size))
#define ZHITM_EMPTY_BLOCK_(at, size) (void)0
#define ZHITM_FREE_BLOCK_(at, size) free(at)
#endif

static inline void zhitm_drop_large_(zhitm_large_ *block) {
    if (block && block->page) {
        /* NOLINTNEXTLINE(bugprone-unused-return-value): after a failure, the memory stays until the Hit ends */
        ZHITM_EMPTY_BLOCK_(block->memory, block->size);
        zhit_unlock_(&block->is_taken);
    } else if (block) {
        ZHITM_FREE_BLOCK_(block->memory, block->size);
        free(block);
    }
}

/** The caller has the lock. */
static inline zhitm_large_ *zhitm_remove_spare_(zhitm_spares_ *spares, size_t index) {
    zhitm_large_ *block = spares->blocks[index];
    spares->bytes -= block->size;
    for (spares->count--; index < spares->count; index++) {
        spares->blocks[index] = spares->blocks[index + 1];
    }
    return block;
}

/** Takes the newest block of this Hit that has at least `least` bytes, and is not far too large for `size`. */
static inline zhitm_large_ *zhitm_take_spare_(zhitm_spares_ *spares, zhitm_large_ **page, size_t least, size_t size) {
    zhitm_large_ *block = NULL;
    if (zhit_try_lock_(&spares->lock)) {
        for (size_t i = spares->count; !block && i-- > 0;) {
            const zhitm_large_ *each = spares->blocks[i];
            block = each->page == page && each->size >= least && each->size / 4 <= size ? zhitm_remove_spare_(spares, i)
                                                                                        : NULL;
        }
        zhit_unlock_(&spares->lock);
    }
    return block;
}

/** Allocates a block. Frees a spare one first, so that ever larger values do not make blocks pile up. */
static inline zhitm_large_ *zhitm_new_large_(zhitm_spares_ *spares, zhitm_large_ **page, size_t size) {
    zhitm_large_ *block = zhitm_take_spare_(spares, page, 0, size);
    zhitm_drop_large_(block ? block : zhitm_take_spare_(spares, NULL, 0, size));
    /* The next value may be a little longer. */
    size = zhit_min_(size + size / 8, size > ZHIT_SPARE_MAX ? SIZE_MAX : ZHIT_SPARE_MAX);
    block = (zhitm_large_ *)calloc(1, sizeof *block);
    if (!block || !(block->memory = ZHITM_FILL_BLOCK_(block->memory, size))) {
        free(block);
        return NULL;
    }
    block->size = size;
    block->is_taken = 1;
    return block;
}

/** Prefers the Hit's own blocks, so that its reserved ranges do not accumulate. Returns NULL if memory runs out. */
static inline zhitm_large_ *zhitm_take_large_(zhitm_spares_ *spares, zhitm_large_ **page, size_t size) {
    zhitm_large_ *block = zhitm_take_spare_(spares, page, size, size);
    for (zhitm_large_ *own = *page; own && !block; own = own->next) {
        if (own->size >= size && own->size / 4 <= size && zhit_try_lock_(&own->is_taken)) {
            block = ZHITM_FILL_BLOCK_(own->memory, own->size) ? own : NULL;
            zhitm_drop_large_(block ? NULL : own);
            return block;
        }
    }
    if (!block &&
        ((block = zhitm_take_spare_(spares, NULL, size, size)) || (block = zhitm_new_large_(spares, page, size)))) {
        block->page = page;
        block->next = *page;
        *page = block;
    }
    return block;
}

/** Makes a finished Hit's spare blocks available to other Hits, and frees its reserved address ranges. */
static inline void zhitm_pass_on_large_(zhitm_spares_ *spares, zhitm_large_ *first) {
    while (!zhit_try_lock_(&spares->lock)) {
        zhit_pause_(1);
    }
    for (zhitm_large_ *block = first, *next; block; block = next) {
        next = block->next;
        block->page = NULL;
        zhitm_drop_large_(zhit_try_lock_(&block->is_taken) ? block : NULL);
    }
    zhit_unlock_(&spares->lock);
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
                if ((spares->blocks[i]->unused_ms += ZHITM_SWEEP_MS_) > ZHIT_SPARE_MS) {
                    zhitm_drop_large_(zhitm_remove_spare_(spares, i));
                }
            }
            service = spares->sweeper = spares->count > 0 ? spares->sweeper : NULL;
            zhit_unlock_(&spares->lock);
        }
    }
    return NULL;
}

static inline void zhitm_put_large_(zhitm_spares_ *spares, zhit_service_ *service, zhitm_large_ *block) {
    int is_kept = 0;
    if (service && block->size <= ZHIT_SPARE_MAX && zhit_try_lock_(&spares->lock)) {
        if (!spares->sweeper) {
            spares->sweeper = service;
            if (!zhit_try_thread_(service, zhitm_sweep_spares_, spares)) {
                spares->sweeper = NULL;
            }
        }
        is_kept = spares->sweeper && spares->count < ZHITM_SPARES_ && spares->bytes + block->size <= ZHIT_SPARE_MAX;
        if (is_kept) {
            block->unused_ms = 0;
            spares->blocks[spares->count++] = block;
            spares->bytes += block->size;
        }
        zhit_unlock_(&spares->lock);
    }
    zhitm_drop_large_(is_kept ? NULL : block);
}
