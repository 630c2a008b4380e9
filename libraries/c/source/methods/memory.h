/* Memory for one call. After the first calls of a Hit, a small call needs no malloc. */

#define ZHITM_ALIGNMENT_ 16 /* enough for all numbers */
#define ZHITM_BLOCK_ 16384  /* small allocations share a block of this size */
#define ZHITM_KEPT_ 65536   /* a larger buffer is freed after its call */
#define ZHITM_SMALL_ 4096   /* a larger allocation has its own block */

#define ZHITM_SEARCHED_BLOCKS_ 16 /* even the search for a tiny view visits this many of the newest blocks */
#define ZHITM_ITEMS_PER_STEP_ 256 /* copying this many items takes about as long as visiting one more */

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_HWADDRESS__) || defined(__SANITIZE_THREAD__)
#define ZHITM_SANITIZED_
#elif defined(__has_feature)
#if __has_feature(address_sanitizer) || __has_feature(hwaddress_sanitizer) || __has_feature(memory_sanitizer) ||       \
    __has_feature(thread_sanitizer)
#define ZHITM_SANITIZED_
#endif
#endif

/** Whether a sanitizer or valgrind checks this process. */
static inline int zhitm_is_checked_(void) {
#ifdef ZHITM_SANITIZED_
    return 1;
#elif defined(_WIN32)
    return 0;
#else
    const char *preloaded = getenv("LD_PRELOAD");
    return preloaded && (strstr(preloaded, "vgpreload") || strstr(preloaded, "asan"));
#endif
}

typedef struct zhitm_block_ {
    struct zhitm_block_ *next;
    void *memory; /* allocated separately, so that a sanitizer guards both ends */
    size_t size;
    zhitm_large_ *large; /* or NULL */
} zhitm_block_;

typedef struct zhitm_deferred_ {
    struct zhitm_deferred_ *next;
    void (*release)(void *pointer);
    void *pointer;
} zhitm_deferred_;

/** Allocations that are freed together. */
typedef struct zhitm_arena_ {
    zhitm_block_ *blocks;
    zhitm_deferred_ *deferred;
    zhitm_block_ *kept; /* the first shared block, which zhitm_clear_arena_ keeps */
    char *unused;       /* the rest of the newest shared block */
    size_t left;
    int is_checked;        /* under a sanitizer or valgrind, each allocation gets its own block */
    zhitm_spares_ *spares; /* NULL: large blocks are not reused */
    zhitm_large_ **large;  /* the large blocks of the Hit */
    zhit_service_ *service;
} zhitm_arena_;

static inline void *zhitm_add_block_(zhitm_arena_ *arena, size_t size) {
    zhitm_block_ *block = size < PTRDIFF_MAX ? (zhitm_block_ *)malloc(sizeof *block) : NULL;
    if (block && arena->spares && size >= ZHITM_LARGE_) {
        block->large = zhitm_take_large_(arena->spares, arena->large, size);
        block->memory = block->large ? block->large->memory : NULL;
    } else if (block) {
        block->large = NULL;
        block->memory = malloc(size > 0 ? size : 1);
    }
    if (!block || !block->memory) {
        free(block);
        return NULL;
    }
    block->size = size;
    block->next = arena->blocks;
    arena->blocks = block;
    return block->memory;
}

/** Returns NULL only if memory runs out, even when `size` is 0. */
static inline void *zhitm_allocate_(zhitm_arena_ *arena, size_t size) {
    if (size >= ZHITM_SMALL_ || arena->is_checked) {
        return zhitm_add_block_(arena, size);
    }
    size = (size / ZHITM_ALIGNMENT_ + 1) * ZHITM_ALIGNMENT_;
    if (!arena->unused || size > arena->left) {
        if (!(arena->unused = (char *)zhitm_add_block_(arena, ZHITM_BLOCK_))) {
            return NULL;
        }
        arena->left = ZHITM_BLOCK_;
        arena->kept = arena->kept ? arena->kept : arena->blocks;
    }
    arena->unused += size;
    arena->left -= size;
    return arena->unused - size;
}

/**
 * Whether a view of `count` items is known to lie in the arena, which spares a copy. It gives up after about the time
 * that the copy would take, because a result with many views would otherwise take quadratic time.
 */
static inline int zhitm_is_in_arena_(const zhitm_arena_ *arena, const void *pointer, size_t count) {
    size_t steps = ZHITM_SEARCHED_BLOCKS_ + count / ZHITM_ITEMS_PER_STEP_;
    const zhitm_block_ *block = arena->blocks;
    while (block && (uintptr_t)pointer - (uintptr_t)block->memory >= block->size) {
        block = --steps > 0 ? block->next : NULL;
    }
    return block != NULL;
}

static inline void zhitm_free_block_(const zhitm_arena_ *arena, zhitm_block_ *block) {
    if (block->large) {
        zhitm_put_large_(arena->spares, arena->service, block->large);
    } else {
        free(block->memory);
    }
    free(block);
}

static inline void zhitm_run_deferred_(zhitm_arena_ *arena) {
    for (; arena->deferred; arena->deferred = arena->deferred->next) {
        arena->deferred->release(arena->deferred->pointer);
    }
}

static inline void zhitm_clear_arena_(zhitm_arena_ *arena) {
    zhitm_run_deferred_(arena);
    for (zhitm_block_ *block = arena->blocks, *next; block; block = next) {
        next = block->next;
        if (block != arena->kept) {
            zhitm_free_block_(arena, block);
        }
    }
    arena->blocks = arena->kept;
    arena->unused = NULL;
    if (arena->kept) {
        arena->kept->next = NULL;
        arena->unused = (char *)arena->kept->memory;
        arena->left = ZHITM_BLOCK_;
    }
}

static inline void zhitm_free_arena_(zhitm_arena_ *arena) {
    arena->kept = NULL;
    zhitm_clear_arena_(arena);
}

/** Returns the allocations of an arena, and leaves it empty. */
static inline zhitm_arena_ zhitm_take_arena_(zhitm_arena_ *arena) {
    zhitm_arena_ taken = *arena;
    arena->blocks = arena->kept = NULL;
    arena->deferred = NULL;
    arena->unused = NULL;
    return taken;
}

/** Returns a copy that ends with a 0 byte, or NULL. */
static inline char *zhitm_keep_text_(zhitm_arena_ *arena, const char *text, size_t length) {
    char *copy = (char *)zhitm_allocate_(arena, length + 1);
    if (copy) {
        copy[length] = 0;
    }
    return copy && length > 0 ? (char *)memcpy(copy, text, length) : copy;
}

typedef enum zhitm_room_ {
    ZHITM_HAS_ROOM_,
    ZHITM_TOO_LONG_,
    ZHITM_NO_MEMORY_
} zhitm_room_;

/** A buffer that grows up to `most` bytes. It ignores writes after a failure, so check `room` once at the end. */
typedef struct zhitm_buffer_ {
    char *bytes;
    size_t length;
    size_t size;
    size_t most;
    zhitm_room_ room;
    int is_lossy; /* U+FFFD has replaced a byte of some text */
} zhitm_buffer_;

/** Makes room for `count` further bytes, or returns 0. */
static inline int zhitm_grow_(zhitm_buffer_ *buffer, size_t count) {
    if (buffer->room == ZHITM_HAS_ROOM_ && count > buffer->most - buffer->length) {
        buffer->room = ZHITM_TOO_LONG_;
    }
    if (buffer->room == ZHITM_HAS_ROOM_ && !zhit_reserve_(&buffer->bytes, &buffer->size, buffer->length + count)) {
        buffer->room = ZHITM_NO_MEMORY_;
    }
    return buffer->room == ZHITM_HAS_ROOM_;
}

static inline void zhitm_add_(zhitm_buffer_ *buffer, const void *bytes, size_t length) {
    if (length > 0 && zhitm_grow_(buffer, length)) {
        memcpy(buffer->bytes + buffer->length, bytes, length);
        buffer->length += length;
    }
}

static inline void zhitm_add_plain_(zhitm_buffer_ *buffer, const char *text) {
    zhitm_add_(buffer, text, strlen(text));
}

static inline void zhitm_clear_buffer_(zhitm_buffer_ *buffer) {
    if (buffer->size > ZHITM_KEPT_) {
        free(buffer->bytes);
        buffer->bytes = NULL;
        buffer->size = 0;
    }
    buffer->length = 0;
    buffer->is_lossy = 0;
    buffer->room = ZHITM_HAS_ROOM_;
}
