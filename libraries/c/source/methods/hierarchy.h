/* Casts between a type and its bases. Cycles are rejected at startup, so the recursions terminate. */

/** A row of the table `bases`. The last one has no type. */
typedef struct zhitm_base_ {
    const zhit_type *type;
    const zhit_type *base;
    const zhit_base *casts;
} zhitm_base_;

/** An object, seen as one type. */
typedef struct zhitm_typed_ {
    const zhit_type *type;
    void *pointer;
} zhitm_typed_;

static inline int zhitm_is_a_(const zhitm_base_ *bases, const zhit_type *type, const zhit_type *wanted) {
    for (const zhitm_base_ *row = bases; type != wanted && row->type; row++) {
        if (row->type == type && zhitm_is_a_(bases, row->base, wanted)) {
            return 1;
        }
    }
    return type == wanted;
}

/** Returns the part of an object that has the type `wanted`. NULL if the object has no such part, or several. */
static inline void *zhitm_cast_(const zhitm_base_ *bases, const zhit_type *type, void *pointer,
                                const zhit_type *wanted) {
    void *found = type == wanted ? pointer : NULL;
    for (const zhitm_base_ *row = bases; type != wanted && row->type; row++) {
        if (row->type == type && zhitm_is_a_(bases, row->base, wanted)) {
            void *part = zhitm_cast_(bases, row->base, row->casts->up ? row->casts->up(pointer) : pointer, wanted);
            if (!part || (found && found != part)) {
                return NULL;
            }
            found = part;
        }
    }
    return found;
}

/** Downcasts `at` to the most derived type that still casts back to `start`. Returns the number of levels descended. */
static inline int zhitm_descend_(const zhitm_base_ *bases, zhitm_typed_ start, zhitm_typed_ *at) {
    const zhitm_typed_ from = *at;
    int most = 0;
    for (const zhitm_base_ *row = bases; row->type; row++) {
        zhitm_typed_ next = {row->type,
                             row->base == from.type && row->casts->down ? row->casts->down(from.pointer) : NULL};
        if (next.pointer && zhitm_cast_(bases, next.type, next.pointer, start.type) == start.pointer) {
            int levels = 1 + zhitm_descend_(bases, start, &next);
            if (levels > most) {
                most = levels;
                *at = next;
            }
        }
    }
    return most;
}

static inline zhitm_typed_ zhitm_most_derived_(const zhitm_base_ *bases, const zhit_type *type, void *pointer) {
    zhitm_typed_ found = {type, pointer};
    if (pointer) {
        zhitm_descend_(bases, found, &found);
    }
    return found;
}

/** Finds a method. A type's own method hides an inherited one, and among unrelated bases the first one wins. */
static inline const zhitm_signature_ *zhitm_resolve_method_(const zhitm_base_ *bases, const zhitm_table_ *table,
                                                            const zhit_type *type, const char *name) {
    const zhitm_signature_ *own = zhitm_find_method_(table, type, name);
    const zhitm_signature_ *best = own;
    for (const zhitm_base_ *row = bases; !own && row->type; row++) {
        const zhitm_signature_ *other = row->type == type ? zhitm_resolve_method_(bases, table, row->base, name) : NULL;
        if (other && (!best || zhitm_is_a_(bases, other->owner, best->owner))) {
            best = other;
        }
    }
    return best;
}
