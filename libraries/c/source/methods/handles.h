/* The handles of a Hit. Each keeps its object alive. */

/** A snapshot of an item, for when its iterator reuses the object for a later item. `size` bytes follow the struct. */
typedef struct zhitm_former_ {
    const char *object;
    size_t size;
} zhitm_former_;

typedef struct zhitm_handle_ {
    uint64_t number;
    zhitm_object_ *object; /* NULL once released, which leaves a gap in the array */
    zhitm_former_ *former; /* NULL unless an iterator has reused the object */
} zhitm_handle_;

typedef struct zhitm_handles_ {
    zhitm_handle_ *handles; /* in the order of their numbers */
    size_t count;           /* including the gaps */
    size_t held;
    size_t size;
    int has_overwritten;
    zhitm_objects_ objects;
} zhitm_handles_;

static inline void zhitm_close_gaps_(zhitm_handles_ *all) {
    size_t count = 0;
    for (size_t i = 0; i < all->count; i++) {
        if (all->handles[i].object) {
            all->handles[count++] = all->handles[i];
        }
    }
    all->count = count;
}

/** Makes room for one more handle. Returns 0 if memory runs out. */
static inline int zhitm_reserve_handle_(zhitm_handles_ *all) {
    if (all->held < all->count / 2) {
        zhitm_close_gaps_(all);
    }
    if (all->count < all->size) {
        return 1;
    }
    size_t size = 2 * all->size + 16;
    zhitm_handle_ *larger = (zhitm_handle_ *)realloc(all->handles, size * sizeof *larger);
    if (!larger) {
        return 0;
    }
    all->handles = larger;
    all->size = size;
    return 1;
}

/** Appends a handle. Call zhitm_reserve_handle_ first. Numbers must increase, because lookups use binary search. */
static inline void zhitm_add_handle_(zhitm_handles_ *all, uint64_t number, zhitm_object_ *object) {
    all->handles[all->count].number = number;
    all->handles[all->count].former = NULL;
    all->handles[all->count++].object = object;
    all->held++;
    object->handle_count++;
}

static inline zhitm_handle_ *zhitm_find_handle_(const zhitm_handles_ *all, uint64_t number) {
    size_t low = 0;
    for (size_t high = all->count; low < high;) {
        size_t middle = low + (high - low) / 2;
        if (all->handles[middle].number < number) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low < all->count && all->handles[low].number == number && all->handles[low].object ? &all->handles[low]
                                                                                              : NULL;
}

/**
 * Records that an iterator has reused this handle's `object` for a later item, and saves `bytes`, its earlier contents.
 * Only the first snapshot is kept. Returns 0 if memory runs out.
 */
static inline int zhitm_overwrite_handle_(zhitm_handles_ *all, uint64_t number, const char *object, const char *bytes,
                                          size_t size) {
    zhitm_handle_ *handle = zhitm_find_handle_(all, number);
    if (!handle || handle->former) {
        return 1;
    }
    handle->former = (zhitm_former_ *)malloc(sizeof *handle->former + size);
    if (!handle->former) {
        return 0;
    }
    handle->former->object = object;
    handle->former->size = size;
    memcpy(handle->former + 1, bytes, size);
    all->has_overwritten = 1;
    return 1;
}

/** Whether the `size` bytes at address `part` lie inside the object and still match the snapshot. */
static inline int zhitm_is_unchanged_(const zhitm_former_ *former, uintptr_t part, size_t size) {
    size_t offset = part - (uintptr_t)former->object;
    return offset < former->size && size <= former->size - offset &&
           memcmp((const char *)(former + 1) + offset, former->object + offset, size) == 0;
}

/** Removes a handle and any objects that nothing else keeps alive. If `destroys` is 0, skips their destructors. */
static inline void zhitm_drop_handle_(zhitm_handles_ *all, zhitm_handle_ *handle, int destroys) {
    if (handle->object) {
        handle->object->handle_count--;
        zhitm_collect_(&all->objects, handle->object, destroys);
        handle->object = NULL;
        free(handle->former);
        all->held--;
    }
}

/** Drops all handles numbered `first` or higher, newest first. */
static inline void zhitm_drop_handles_(zhitm_handles_ *all, uint64_t first, int destroys) {
    while (all->count > 0 && all->handles[all->count - 1].number >= first) {
        zhitm_drop_handle_(all, &all->handles[--all->count], destroys);
    }
}
