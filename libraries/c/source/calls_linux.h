/*
 * The shared memory in which a server reports its method names to the worker. It follows the slots' memory pages, and
 * its layout must match src/worker/process/calls.rs.
 */

#define ZHIT_COUNTED_ 1024  /* the most methods that are counted separately */
#define ZHIT_CALLS_KEPT_ 64 /* how many recent calls each slot keeps */
#define ZHIT_TIMED_ 64      /* the most methods that one request `all` times separately */

/** Totals for the calls answered over lent connections. The worker resets each counter when it reads it. */
struct zhit_totals_ {
    uint64_t used; /* the number of rows */
    struct {
        uint64_t calls;
        uint64_t micros;
        uint64_t raised;
    } rows[ZHIT_COUNTED_];
    uint64_t names[ZHIT_COUNTED_][ZHIT_METHOD_SIZE_ / 8];
};

/** A slot's recent calls. Each is identified by its stamp, which is `first` plus the request number. */
struct zhit_calls_ {
    uint64_t first;   /* the worker chooses it for each Hit */
    uint64_t running; /* the stamp of the call that runs, or 0 */
    struct {
        uint64_t stamp; /* 0 while the names change */
        uint64_t method[ZHIT_METHOD_SIZE_ / 8];
        uint64_t raised[8];
    } last[ZHIT_CALLS_KEPT_];
};

/** The time that a slot's latest request `all` has spent in each of its methods. */
struct zhit_block_ {
    uint64_t stamp;
    uint64_t used;    /* the number of rows */
    uint64_t running; /* the row of the call that runs, from 1, or 0 */
    uint64_t began;   /* when that call began */
    struct {
        uint64_t method; /* its index in the table of methods */
        uint64_t calls;
        uint64_t micros;
        uint64_t name[ZHIT_METHOD_SIZE_ / 8];
    } rows[ZHIT_TIMED_];
};

/** Finds the memory for the calls of a Hit, if its worker shares any. */
static inline void zhit_find_calls_(zhit_hit *hit) {
    uint64_t offset = hit->own ? ZHIT_LOAD_(&hit->slots->in) : 0; /* the first page belongs to no slot */
    if (offset > 0) {
        hit->totals = (struct zhit_totals_ *)(void *)((char *)hit->slots + offset);
        hit->calls = (struct zhit_calls_ *)(void *)(hit->totals + 1) + (hit->own - hit->slots);
        hit->first_stamp = ZHIT_LOAD_(&hit->calls->first);
    }
}

static inline void zhit_share_name_(zhit_hit *hit, const char *name) {
    if (!hit->calls) {
        return;
    }
    uint64_t stamp = hit->first_stamp + hit->request;
    size_t place = (size_t)(stamp % ZHIT_CALLS_KEPT_);
    ZHIT_STORE_(&hit->calls->last[place].stamp, (uint64_t)0);
    ZHIT_STORE_(&hit->calls->last[place].method[ZHIT_METHOD_SIZE_ / 8 - 1], hit->all_word);
    zhit_share_text_(hit->calls->last[place].method, ZHIT_METHOD_SIZE_ / 8 - (hit->all_word ? 1 : 0), name);
    ZHIT_STORE_(&hit->calls->last[place].raised[0], (uint64_t)0);
    ZHIT_STORE_(&hit->calls->last[place].stamp, stamp);
}

/** Chooses the row of the totals that counts the request. */
static inline void zhit_share_row_(zhit_hit *hit, const char *name, size_t row, size_t rows) {
    if (!hit->calls) {
        return;
    }
    hit->method_row = zhit_min_(row, ZHIT_COUNTED_ - 1);
    if (hit->slot && ZHIT_LOAD_(&hit->totals->rows[hit->method_row].calls) == 0) {
        zhit_share_text_(hit->totals->names[hit->method_row], ZHIT_METHOD_SIZE_ / 8,
                         row < ZHIT_COUNTED_ - 1 ? name : "(other)");
        ZHIT_STORE_(&hit->totals->used, (uint64_t)zhit_min_(rows, ZHIT_COUNTED_));
    }
}

static inline void zhit_share_method_(zhit_hit *hit, const char *name) {
    if (hit->calls) {
        zhit_share_name_(hit, name);
        ZHIT_STORE_(&hit->calls->running, hit->first_stamp + hit->request);
    }
}

/** The slot's table for the request `all`, or NULL if its worker shares none. */
static inline struct zhit_block_ *zhit_find_block_(const zhit_hit *hit) {
    uint64_t offset = hit->calls ? ZHIT_LOAD_(&hit->slots->requests[0][1]) : 0; /* the first page belongs to no slot */
    return offset > 0 ? (struct zhit_block_ *)(void *)((char *)hit->slots + offset) + (hit->own - hit->slots) : NULL;
}

/** That table, if it describes this request. After a hang, the slot may have another Hit already. */
static inline struct zhit_block_ *zhit_own_block_(const zhit_hit *hit) {
    struct zhit_block_ *block = zhit_find_block_(hit);
    return block && ZHIT_LOAD_(&block->stamp) == hit->first_stamp + hit->request ? block : NULL;
}

static inline void zhit_share_block_(zhit_hit *hit) {
    struct zhit_block_ *block = zhit_find_block_(hit);
    if (block) {
        ZHIT_STORE_(&block->stamp, hit->first_stamp + hit->request);
        ZHIT_STORE_(&block->used, (uint64_t)0);
        ZHIT_STORE_(&block->running, (uint64_t)0);
    }
}

/** Begins to time a call of the request `all`. `method` is its index in the table of methods. */
static inline void zhit_share_step_(zhit_hit *hit, const char *name, size_t method) {
    struct zhit_block_ *block = zhit_own_block_(hit);
    if (!block) {
        return;
    }
    uint64_t used = ZHIT_LOAD_(&block->used);
    size_t row = 0;
    while (row < used && row < ZHIT_TIMED_ - 1 && ZHIT_LOAD_(&block->rows[row].method) != method) {
        row++;
    }
    if (row == used) {
        ZHIT_STORE_(&block->rows[row].method, (uint64_t)method);
        ZHIT_STORE_(&block->rows[row].calls, (uint64_t)0);
        ZHIT_STORE_(&block->rows[row].micros, (uint64_t)0);
        zhit_share_text_(block->rows[row].name, ZHIT_METHOD_SIZE_ / 8, row < ZHIT_TIMED_ - 1 ? name : "(other)");
        ZHIT_STORE_(&block->used, used + 1);
    }
    ZHIT_STORE_(&block->began, zhit_now_());
    ZHIT_STORE_(&block->running, (uint64_t)row + 1);
}

/** Updates the counts of the request `all`, and marks its call as finished. */
static inline void zhit_share_step_end_(zhit_hit *hit) {
    struct zhit_block_ *block = zhit_own_block_(hit);
    uint64_t running = block ? ZHIT_LOAD_(&block->running) : 0;
    if (running > 0 && running <= ZHIT_TIMED_) {
        ZHIT_STORE_(&block->running, (uint64_t)0);
        ZHIT_ADD_(&block->rows[running - 1].micros, zhit_now_() - ZHIT_LOAD_(&block->began));
        ZHIT_ADD_(&block->rows[running - 1].calls, (uint64_t)1);
    }
    uint64_t stamp = hit->first_stamp + hit->request;
    size_t place = (size_t)(stamp % ZHIT_CALLS_KEPT_);
    if (hit->calls && ZHIT_LOAD_(&hit->calls->last[place].stamp) == stamp) {
        ZHIT_STORE_(&hit->calls->last[place].method[ZHIT_METHOD_SIZE_ / 8 - 1], hit->all_word);
        (void)ZHIT_SWAP_(&hit->calls->running, &stamp, 0);
    }
}

static inline void zhit_share_raised_(zhit_hit *hit, const char *name) {
    uint64_t stamp = hit->first_stamp + hit->request;
    size_t place = (size_t)(stamp % ZHIT_CALLS_KEPT_);
    if (hit->calls && ZHIT_LOAD_(&hit->calls->last[place].stamp) == stamp) {
        zhit_share_text_(hit->calls->last[place].raised, sizeof hit->calls->last[place].raised / 8, name);
    }
}

/** Marks the call as finished. Only single calls on a lent connection count here; the worker counts the rest. */
static inline void zhit_share_call_end_(zhit_hit *hit) {
    if (!hit->calls || !hit->has_method) {
        return;
    }
    uint64_t stamp = hit->first_stamp + hit->request; /* after a hang, the slot may have another Hit already */
    (void)ZHIT_SWAP_(&hit->calls->running, &stamp, 0);
    if (hit->slot && hit->is_answered && !hit->all_word) {
        uint64_t micros = ZHIT_LOAD_(&hit->slot->ended) - ZHIT_LOAD_(&hit->slot->began);
        ZHIT_ADD_SHARED_(&hit->totals->rows[hit->method_row].micros, micros);
        ZHIT_ADD_SHARED_(&hit->totals->rows[hit->method_row].raised, (uint64_t)hit->has_raised);
        ZHIT_ADD_SHARED_(&hit->totals->rows[hit->method_row].calls, (uint64_t)1);
    }
}
