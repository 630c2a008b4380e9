/*
 * The objects of a Hit. Each keeps its parents alive, and there are no cycles. Chains can be long, so nothing here uses
 * recursion.
 */

#define ZHITM_FIRST_BUCKET_BITS_ 6

typedef struct zhitm_object_ zhitm_object_;

/** A link is in two lists: the parents of its child, and the children of its parent. */
typedef struct zhitm_link_ {
    zhitm_object_ *parent;
    zhitm_object_ *child;
    struct zhitm_link_ *next_parent;
    struct zhitm_link_ *next_child;
    struct zhitm_link_ **place; /* the pointer to this link in the parent's list of children */
} zhitm_link_;

struct zhitm_object_ {
    zhitm_object_ *next;   /* in its bucket, or among the objects to destroy */
    const zhit_type *type; /* NULL: it is forgotten, and in no bucket */
    void *pointer;
    zhitm_object_ *owner;             /* itself; if it is borrowed, the ancestor that owns it, or NULL */
    void (*destroy)(void *destroyed); /* or NULL */
    void *destroyed;                  /* the argument for `destroy`: the object or its share */
    int is_shared;
    int is_memory; /* it holds the arguments of a call, and has no handles */
    int is_constant;
    size_t handle_count;
    zhitm_link_ *parents;
    zhitm_link_ *children;
    size_t uses;          /* how often the running call has it as zhit_self or as an argument */
    uint64_t walk;        /* the number of the last graph traversal that visited it */
    zhitm_link_ *arrival; /* the link by which that traversal arrived, for backtracking */
};

typedef struct zhitm_objects_ {
    zhitm_object_ **buckets; /* a hash table, keyed by `pointer` */
    int bucket_bits;
    size_t count;
    size_t link_count;
    uint64_t walks;
    struct zhitm_page_ *page; /* their Hit */
} zhitm_objects_;

static inline void zhitm_run_destructor_(struct zhitm_page_ *page, const zhit_type *type, const zhitm_object_ *object);

/** Returns the hash chain's pointer to this object, or its final NULL pointer. The buckets must exist. */
static inline zhitm_object_ **zhitm_entry_of_(const zhitm_objects_ *all, const zhit_type *type, const void *pointer) {
    uint64_t hash = (uint64_t)(uintptr_t)pointer * 0x9e3779b97f4a7c15U; /* Fibonacci hashing */
    zhitm_object_ **entry = &all->buckets[hash >> (64 - all->bucket_bits)];
    while (*entry && ((*entry)->pointer != pointer || (*entry)->type != type)) {
        entry = &(*entry)->next;
    }
    return entry;
}

static inline zhitm_object_ *zhitm_object_at_(const zhitm_objects_ *all, const zhit_type *type, const void *pointer) {
    return all->buckets ? *zhitm_entry_of_(all, type, pointer) : NULL;
}

/** Whether an object has a destructor. Those of kept arguments and of the type `ignored` don't count. */
static inline int zhitm_has_destructor_(const zhitm_objects_ *all, const zhit_type *ignored) {
    for (size_t i = 0; all->count > 0 && i < (size_t)1 << all->bucket_bits; i++) {
        for (const zhitm_object_ *object = all->buckets[i]; object; object = object->next) {
            if (object->destroy && !object->is_memory && object->type != ignored) {
                return 1;
            }
        }
    }
    return 0;
}

/** Grows the hash table, if needed, before an object is added. Returns 0 if memory runs out. */
static inline int zhitm_reserve_bucket_(zhitm_objects_ *all) {
    zhitm_object_ **old = all->buckets;
    size_t old_count = old ? (size_t)1 << all->bucket_bits : 0;
    if (old && all->count < old_count) {
        return 1;
    }
    int bits = old ? all->bucket_bits + 1 : ZHITM_FIRST_BUCKET_BITS_;
    zhitm_object_ **buckets = (zhitm_object_ **)calloc((size_t)1 << bits, sizeof(zhitm_object_ *));
    if (!buckets) {
        return 0;
    }
    all->buckets = buckets;
    all->bucket_bits = bits;
    for (size_t i = 0; i < old_count; i++) {
        for (zhitm_object_ *object = old[i], *next; object; object = next) {
            next = object->next;
            object->next = NULL;
            *zhitm_entry_of_(all, object->type, object->pointer) = object;
        }
    }
    free((void *)old);
    return 1;
}

/** Returns NULL if memory runs out. */
static inline zhitm_object_ *zhitm_add_object_(zhitm_objects_ *all, const zhit_type *type, void *pointer) {
    zhitm_object_ *object = zhitm_reserve_bucket_(all) ? (zhitm_object_ *)calloc(1, sizeof *object) : NULL;
    if (object) {
        object->type = type;
        object->pointer = pointer;
        *zhitm_entry_of_(all, type, pointer) = object;
        all->count++;
    }
    return object;
}

/** Returns 0 if memory runs out. */
static inline int zhitm_add_link_(zhitm_objects_ *all, zhitm_object_ *child, zhitm_object_ *parent) {
    zhitm_link_ *link = (zhitm_link_ *)malloc(sizeof *link);
    if (!link) {
        return 0;
    }
    link->parent = parent;
    link->child = child;
    link->next_parent = child->parents;
    link->next_child = parent->children;
    link->place = &parent->children;
    if (link->next_child) {
        link->next_child->place = &link->next_child;
    }
    child->parents = parent->children = link;
    all->link_count++;
    return 1;
}

/** Walks both lists in step, so the search takes only as long as the shorter one. */
static inline int zhitm_has_link_(const zhitm_object_ *child, const zhitm_object_ *parent) {
    const zhitm_link_ *down = parent->children;
    for (const zhitm_link_ *up = child->parents; up && down; up = up->next_parent, down = down->next_child) {
        if (up->parent == parent || down->child == child) {
            return 1;
        }
    }
    return 0;
}

static inline int zhitm_descends_from_(zhitm_objects_ *all, const zhitm_object_ *start, const zhitm_object_ *ancestor) {
    const zhitm_object_ *at = start;
    all->walks++;
    for (zhitm_link_ *link = ancestor->children ? at->parents : NULL; at != ancestor && (link || at != start);) {
        if (!link) {
            link = at->arrival->next_parent;
            at = at->arrival->child;
        } else if (link->parent->walk == all->walks) {
            link = link->next_parent;
        } else {
            link->parent->walk = all->walks;
            link->parent->arrival = link;
            at = link->parent;
            link = at->parents;
        }
    }
    return at == ancestor;
}

/**
 * Removes an object from the hash table, because its address may be reused, and destroys it if `destroys` is set. The
 * struct remains, since handles and children still point to it.
 */
static inline void zhitm_forget_object_(zhitm_objects_ *all, zhitm_object_ *object, int destroys) {
    const zhit_type *type = object->type;
    if (!type) {
        return;
    }
    *zhitm_entry_of_(all, type, object->pointer) = object->next;
    object->type = NULL;
    if ((destroys || object->is_memory) && object->destroy) {
        zhitm_run_destructor_(all->page, type, object);
    }
}

/** Destroys all descendants, each before its parents. */
static inline void zhitm_destroy_children_(zhitm_objects_ *all, zhitm_object_ *start) {
    zhitm_object_ *at = start;
    all->walks++;
    for (zhitm_link_ *link = at->children; link || at != start;) {
        if (!link) {
            zhitm_forget_object_(all, at, 1);
            link = at->arrival->next_child;
            at = at->arrival->parent;
        } else if (link->child->walk == all->walks) {
            link = link->next_child;
        } else {
            at = link->child;
            at->walk = all->walks;
            at->arrival = link;
            link = at->children;
        }
    }
}

/** If the object has no handles and no children, forgets it and adds it to the list `unused`. */
static inline void zhitm_end_if_unused_(zhitm_objects_ *all, zhitm_object_ *object, int destroys,
                                        zhitm_object_ **unused) {
    if (object->handle_count == 0 && !object->children) {
        zhitm_forget_object_(all, object, destroys);
        object->next = *unused;
        *unused = object;
    }
}

/** Removes an object if it is unused, and then the parents that only it has kept alive. */
static inline void zhitm_collect_(zhitm_objects_ *all, zhitm_object_ *object, int destroys) {
    zhitm_object_ *unused = NULL;
    zhitm_end_if_unused_(all, object, destroys, &unused);
    while ((object = unused)) {
        unused = object->next;
        for (zhitm_link_ *link = object->parents, *next; link; link = next) {
            next = link->next_parent;
            if ((*link->place = link->next_child)) {
                link->next_child->place = link->place;
            }
            zhitm_end_if_unused_(all, link->parent, destroys, &unused);
            all->link_count--;
            free(link);
        }
        all->count--;
        free(object);
    }
}
