/* The handles of a page, and the objects they keep alive. A parent is older than its child, so no cycle forms. */

#define ZHITM_BUCKET_BITS_ 9

typedef struct zhitm_object_ {
    struct zhitm_object_ *next; /* in its bucket, or among the objects to destroy */
    const zhit_type *type;      /* NULL: it is forgotten */
    void *pointer;
    size_t users; /* its handles and children */
    struct zhitm_object_ **parents;
    size_t parent_count;
} zhitm_object_;

typedef struct zhitm_handle_ {
    uint64_t number;
    zhitm_object_ *object;
} zhitm_handle_;

typedef struct zhitm_handles_ {
    zhitm_handle_ *handles; /* in the order of their numbers */
    size_t count;
    size_t size;
    size_t object_count;
    zhitm_object_ *buckets[1 << ZHITM_BUCKET_BITS_]; /* the objects, by their pointers */
} zhitm_handles_;

/** Returns the link to this object, or the empty link at the end of its bucket. */
static inline zhitm_object_ **zhitm_link_of_(zhitm_handles_ *all, const zhit_type *type, const void *pointer) {
    uint32_t hash = (uint32_t)((uintptr_t)pointer >> 3) * 2654435769U; /* Fibonacci hashing */
    zhitm_object_ **link = &all->buckets[hash >> (32 - ZHITM_BUCKET_BITS_)];
    while (*link && ((*link)->pointer != pointer || (*link)->type != type)) {
        link = &(*link)->next;
    }
    return link;
}

/** Returns the object of a pointer. Only a new one gets the parents. Returns NULL without memory. */
static inline zhitm_object_ *zhitm_object_of_(zhitm_handles_ *all, const zhit_type *type, void *pointer,
                                              zhitm_object_ *const *parents, size_t parent_count) {
    zhitm_object_ **link = zhitm_link_of_(all, type, pointer);
    if (*link) {
        return *link;
    }
    zhitm_object_ *object = (zhitm_object_ *)calloc(1, sizeof *object + parent_count * sizeof(zhitm_object_ *));
    if (!object) {
        return NULL;
    }
    object->type = type;
    object->pointer = pointer;
    object->parents = (zhitm_object_ **)(void *)(object + 1);
    object->parent_count = parent_count;
    for (size_t i = 0; i < parent_count; i++) {
        object->parents[i] = parents[i];
        parents[i]->users++;
    }
    all->object_count++;
    return *link = object;
}

/** The object stays for its handles and children, but under another key, because a new object can get its address. */
static inline void zhitm_forget_object_(zhitm_handles_ *all, const zhit_type *type, const void *pointer) {
    zhitm_object_ **link = zhitm_link_of_(all, type, pointer);
    zhitm_object_ *object = *link;
    if (object) {
        *link = object->next;
        object->next = NULL;
        object->type = NULL;
        object->pointer = object;
        *zhitm_link_of_(all, NULL, object) = object;
    }
}

/** Makes room for one more handle. Returns 0 without memory. */
static inline int zhitm_reserve_handle_(zhitm_handles_ *all) {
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

/** Needs reserved room, and a number above all earlier ones. */
static inline void zhitm_add_handle_(zhitm_handles_ *all, uint64_t number, zhitm_object_ *object) {
    all->handles[all->count].number = number;
    all->handles[all->count++].object = object;
    object->users++;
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
    return low < all->count && all->handles[low].number == number ? &all->handles[low] : NULL;
}

/** Takes a user from an object. If it was the last one, the object moves to the list `unused`. */
static inline void zhitm_remove_user_(zhitm_handles_ *all, zhitm_object_ *object, zhitm_object_ **unused) {
    if (--object->users == 0) {
        *zhitm_link_of_(all, object->type, object->pointer) = object->next;
        all->object_count--;
        object->next = *unused;
        *unused = object;
    }
}

/** Removes a handle, and the objects that only it has kept alive. It does not recurse, because a chain can be long. */
static inline void zhitm_drop_handle_(zhitm_handles_ *all, zhitm_handle_ *handle, int destroys) {
    zhitm_object_ *unused = NULL;
    zhitm_remove_user_(all, handle->object, &unused);
    all->count--;
    memmove(handle, handle + 1, (all->count - (size_t)(handle - all->handles)) * sizeof *handle);
    while (unused) {
        zhitm_object_ *object = unused;
        unused = object->next;
        if (destroys && object->type && object->type->destroy) {
            object->type->destroy(object->pointer);
        }
        for (size_t i = 0; i < object->parent_count; i++) {
            zhitm_remove_user_(all, object->parents[i], &unused);
        }
        free(object);
    }
}

/** Drops all handles from the number `first` on, the newest first. */
static inline void zhitm_drop_handles_(zhitm_handles_ *all, uint64_t first, int destroys) {
    while (all->count > 0 && all->handles[all->count - 1].number >= first) {
        zhitm_drop_handle_(all, &all->handles[all->count - 1], destroys);
    }
}
