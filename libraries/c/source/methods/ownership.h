/* How a method returns objects, and changes who owns them. */

static inline const zhit_type *zhitm_type_named_(zhit_call *call, const char *type) {
    const zhit_type *row = zhitm_find_type_(call->page->service->user.types, type);
    if (!row) {
        zhitm_abort_(call, "it names a handle of the type %s, which the table `types` lacks", type);
    }
    return row;
}

static inline int zhitm_add_parent_(zhit_call *call, zhitm_object_ *child, zhitm_object_ *parent) {
    zhitm_objects_ *all = &call->page->handles.objects;
    if (all->link_count == ZHIT_LINKS_MAX) {
        return ZHITM_REFUSE_(
            call, ZHITM_VALUE_ERROR_,
            "a Hit has at most %d links from objects to the parents that they keep alive (ZHIT_LINKS_MAX); release "
            "some handles, or add zhit::independent (in C: zhit_return_independent)",
            ZHIT_LINKS_MAX);
    }
    return zhitm_add_link_(all, child, parent) || zhitm_out_of_memory_(call);
}

/** Gives a new object the parents of its sibling, in the same order: the first one is at the end of the list. */
static inline void zhitm_share_parents_(zhit_call *call, zhitm_object_ *object, const zhitm_object_ *sibling) {
    zhitm_link_ *reversed = NULL;
    for (const zhitm_link_ *link = sibling->parents; link && zhitm_add_parent_(call, object, link->parent);
         link = link->next_parent) {
        object->owner = link->parent->owner;
    }
    for (zhitm_link_ *link = object->parents, *next; link; link = next) {
        next = link->next_parent;
        link->next_parent = reversed;
        reversed = link;
    }
    object->parents = reversed;
}

static inline void zhitm_add_parents_(zhit_call *call, zhitm_object_ *object) {
    const zhitm_object_ *first = call->parents[0];
    const zhitm_link_ *link = call->is_sibling ? first->parents : NULL;
    while (link && link->parent->is_memory) {
        link = link->next_parent;
    }
    /* An owner of another type is not a sibling: a document inherits the methods of its nodes. */
    int is_sibling = link && (first->owner != first || first->type == object->type);
    object->owner = first->owner;
    if (is_sibling) {
        zhitm_share_parents_(call, object, first);
    }
    for (size_t i = is_sibling ? 1 : 0; i < call->parent_count; i++) {
        if (!is_sibling || !zhitm_has_link_(object, call->parents[i])) {
            zhitm_add_parent_(call, object, call->parents[i]);
        }
    }
}

/** Returns the object of a pointer, or NULL without memory. A new one is borrowed, and gets the call's parents. */
static inline zhitm_object_ *zhitm_object_of_(zhit_call *call, const zhit_type *type, void *pointer) {
    zhitm_objects_ *all = &call->page->handles.objects;
    zhitm_object_ *object = zhitm_object_at_(all, type, pointer);
    if (object || !(object = zhitm_add_object_(all, type, pointer))) {
        return object;
    }
    if (call->parent_count > 0) {
        zhitm_add_parents_(call, object);
    }
    if (call->memory && !zhitm_has_link_(object, call->memory)) {
        zhitm_add_parent_(call, object, call->memory);
    }
    return object;
}

/** Returns the object of an argument, or of ZHIT_SELF. NULL if that is null, or forgotten. */
static inline zhitm_object_ *zhitm_object_in_(zhit_call *call, int index) {
    if (index == ZHIT_SELF) {
        return zhit_self(call) ? zhitm_self_object_(call) : NULL;
    }
    const zhitm_argument_ *argument = zhitm_argument_at_(call, index, ZHITM_HANDLE_, 0);
    return zhitm_find_object_(call, argument->handle);
}

/**
 * Finds the object with this address and type or base type, or returns NULL. Never dereferences `pointer`, which may
 * already have been freed.
 */
static inline zhitm_object_ *zhitm_known_object_(zhit_call *call, const char *name, const void *pointer) {
    const zhit_type *type = zhitm_type_named_(call, name);
    if (!call->generator && type == call->signature->owner && pointer == call->self && zhitm_self_object_(call)) {
        return zhitm_self_object_(call);
    }
    zhitm_object_ *object = zhitm_object_at_(&call->page->handles.objects, type, pointer);
    const zhitm_base_ *bases = call->page->service->bases;
    for (size_t i = 0; !object && bases->type && i < call->argument_count; i++) {
        if (call->arguments[i].parameter->type == type && call->arguments[i].as.pointer == pointer) {
            object = zhitm_object_in_(call, (int)i);
        }
    }
    for (const zhitm_base_ *row = bases; !object && row->type; row++) {
        if (zhitm_is_a_(bases, row->type, type)) {
            object = zhitm_object_at_(&call->page->handles.objects, row->type, pointer);
        }
    }
    return object;
}

static inline void zhitm_check_new_handle_(zhit_call *call) {
    const zhitm_handles_ *all = &call->page->handles;
    if (call->is_last || call->page->is_broadcast) {
        zhitm_fail_(call, ZHITM_TYPE_ERROR_,
                    "a job or broadcast cannot return a handle; call it in a Hit. The method has run");
    } else if (all->held > ZHIT_HANDLES_MAX && call->steps) {
        zhitm_fail_(call, ZHITM_VALUE_ERROR_,
                    "a Hit holds at most %d handles (ZHIT_HANDLES_MAX), and later keeps them until its end; split the "
                    "block. The method has run",
                    ZHIT_HANDLES_MAX);
    } else if (all->held > ZHIT_HANDLES_MAX) {
        /* Keep the words " handles; release some": the .NET client looks for them to add its own advice. */
        zhitm_fail_(call, ZHITM_VALUE_ERROR_,
                    "a Hit holds at most %d handles; release some. Generators count too (ZHIT_HANDLES_MAX). The "
                    "method has run",
                    ZHIT_HANDLES_MAX);
    } else if (all->objects.count > ZHIT_OBJECTS_MAX) {
        zhitm_fail_(call, ZHITM_VALUE_ERROR_,
                    "a Hit keeps at most %d objects alive (ZHIT_OBJECTS_MAX), including the parents of its handles; "
                    "release some, or add zhit::independent (in C: zhit_return_independent). The method has run",
                    ZHIT_OBJECTS_MAX);
    }
}

/** Adds a handle and returns its object, or NULL. Even a failed call needs one, so that its object gets destroyed. */
static inline zhitm_object_ *zhitm_new_handle_(zhit_call *call, zhitm_typed_ typed) {
    zhitm_object_ *object =
        zhitm_reserve_handle_(&call->page->handles) ? zhitm_object_of_(call, typed.type, typed.pointer) : NULL;
    if (!object) {
        zhitm_out_of_memory_(call);
        return NULL;
    }
    call->last_handle = ZHIT_INCREMENT_(&call->page->service->last_handle);
    call->first_handle = call->first_handle ? call->first_handle : call->last_handle;
    zhitm_add_handle_(&call->page->handles, call->last_handle, object);
    zhitm_check_new_handle_(call);
    return object;
}

#define ZHITM_PARENTS_TRIED_ 32 /* a list of handles may have thousands, and each result would search them all */

/**
 * Finds the complete object for a pointer to a base. It tries the call's parents and their owners first, so a method
 * that returns its own object as a base yields the same object, even without a `down` cast.
 */
static inline zhitm_typed_ zhitm_whole_of_(const zhit_call *call, const zhit_type *type, void *pointer) {
    const zhitm_base_ *bases = call->page->service->bases;
    for (size_t i = 0; pointer && bases->type && i < 2 * zhit_min_(call->parent_count, ZHITM_PARENTS_TRIED_); i++) {
        const zhitm_object_ *known = i % 2 ? call->parents[i / 2]->owner : call->parents[i / 2];
        if (known && known->type && zhitm_cast_(bases, known->type, known->pointer, type) == pointer) {
            zhitm_typed_ whole = {known->type, known->pointer};
            return whole;
        }
    }
    return zhitm_most_derived_(bases, type, pointer);
}

/** Returns the object, or NULL. */
static inline zhitm_object_ *zhitm_return_object_(zhit_call *call, const char *type, void *pointer, int is_constant) {
    zhitm_typed_ typed = zhitm_whole_of_(call, zhitm_type_named_(call, type), pointer);
    size_t count = call->page->handles.objects.count;
    zhitm_object_ *object = pointer ? zhitm_new_handle_(call, typed) : NULL;
    if (!object) {
        zhit_return_null(call);
        return NULL;
    }
    int is_new = call->page->handles.objects.count > count;
    object->is_constant = (is_constant || call->returns_constant) && (is_new || object->is_constant);
    zhitm_buffer_ *line = zhitm_begin_result_(call);
    zhitm_add_plain_(line, "{\"$\":\"handle\",\"v\":");
    zhitm_add_digits_(line, call->last_handle, 10);
    zhitm_add_between_(line, ",\"class\":\"native:", typed.type->name, "\"}");
    return object;
}

static inline void zhit_return_borrowed(zhit_call *call, const char *type, void *object) {
    zhitm_return_object_(call, type, object, 0);
}

static inline void zhit_return_constant(zhit_call *call, const char *type, void *object) {
    zhitm_return_object_(call, type, object, 1);
}

static inline int zhit_is_constant(zhit_call *call, const char *type, const void *object) {
    const zhitm_object_ *known = zhitm_known_object_(call, type, object);
    return known && known->is_constant;
}

static inline int zhit_will_change(zhit_call *call, int index) {
    const zhitm_object_ *object = zhitm_object_in_(call, index);
    if (object && object->is_constant) {
        zhit_raise(
            call, "Constant",
            "cannot change this %s: the server has returned it as const; bind a function that takes it as const, "
            "or return a copy",
            object->type->name);
        return -1;
    }
    return 0;
}

static inline const char *zhit_type_of(zhit_call *call, int index) {
    const zhitm_object_ *object = zhitm_object_in_(call, index);
    return object ? object->type->name : NULL;
}

/** Uses the derived type's `destroy` if it has one, and otherwise that of `type`. */
static inline void zhit_return_handle(zhit_call *call, const char *type, void *object) {
    zhitm_object_ *returned = zhitm_return_object_(call, type, object, 0);
    if (returned && returned->owner != returned) {
        returned->owner = returned;
        returned->destroy = (returned->type->destroy ? returned->type : zhitm_type_named_(call, type))->destroy;
        returned->destroyed = returned->type->destroy ? returned->pointer : object;
    }
}

static inline void zhit_return_shared(zhit_call *call, const char *type, void *object, void *share,
                                      void (*release)(void *share)) {
    zhitm_object_ *returned = zhitm_return_object_(call, type, object, 0);
    if (!returned || returned->owner == returned) {
        release(share);
        return;
    }
    returned->owner = returned;
    returned->destroy = release;
    returned->destroyed = share;
    returned->is_shared = 1;
}

static inline void zhit_return_independent(zhit_call *call, const char *type, void *object) {
    size_t parent_count = call->parent_count;
    call->parent_count = 0;
    zhit_return_handle(call, type, object);
    call->parent_count = parent_count;
}

static inline void zhit_no_parents(zhit_call *call) {
    for (; call->parent_count > 0; call->parent_count--) {
        call->parents[call->parent_count - 1]->uses = 0;
    }
}

static inline void zhit_as_sibling(zhit_call *call) {
    call->is_sibling = 1;
}

static inline void zhitm_keep_parents_(zhit_call *call, const zhitm_object_ *object) {
    zhitm_objects_ *all = &call->page->handles.objects;
    const zhitm_object_ *self = zhitm_self_object_(call);
    for (const zhitm_link_ *link = object->parents; link && self && self->owner; link = link->next_parent) {
        if (!zhitm_has_link_(self->owner, link->parent) && !zhitm_descends_from_(all, link->parent, self->owner)) {
            zhitm_add_parent_(call, self->owner, link->parent);
        }
    }
}

static inline void zhit_keep_parents(zhit_call *call) {
    for (size_t i = 1; i < call->parent_count; i++) {
        zhitm_keep_parents_(call, call->parents[i]);
    }
}

static inline void *zhit_share(zhit_call *call, int index) {
    const zhitm_object_ *object = zhitm_object_in_(call, index);
    if (!object || !object->is_shared) {
        return NULL;
    }
    zhitm_keep_parents_(call, object); /* zhit_self may store the share */
    return object->destroyed;
}

/** Keeps `kept` alive as long as the owner of zhit_self, because a borrowed zhit_self outlives its handles. */
static inline int zhitm_keep_(zhit_call *call, zhitm_object_ *kept, const char *name) {
    zhitm_objects_ *all = &call->page->handles.objects;
    const zhitm_object_ *self = zhitm_object_in_(call, ZHIT_SELF);
    zhitm_object_ *keeper = self ? self->owner : NULL;
    if (!keeper) {
        return ZHITM_REFUSE_(call, ZHITM_VALUE_ERROR_, "the Hit does not own the object that would keep %s", name);
    }
    if (kept->owner == keeper || zhitm_has_link_(keeper, kept)) {
        return 1;
    }
    if (zhitm_descends_from_(all, kept, keeper)) {
        return ZHITM_REFUSE_(call, ZHITM_VALUE_ERROR_, "%s already keeps this object alive, so they would form a cycle",
                             name);
    }
    return zhitm_add_parent_(call, keeper, kept);
}

static inline int zhit_keep(zhit_call *call, int index) {
    const zhitm_parameter_ *type = zhitm_parameter_at_(call, index);
    const zhitm_argument_ *argument = &call->arguments[index];
    zhitm_object_ *kept = type->kind == ZHITM_HANDLE_ ? zhitm_object_in_(call, index) : NULL;
    size_t count = type->record && argument->json ? (size_t)type->record->count : type->item ? argument->length : 0;
    int code = !kept || zhitm_keep_(call, kept, zhit_name(call, index)) ? 0 : -1;
    for (size_t i = 0; code == 0 && i < count; i++) {
        code = zhit_keep(call, (int)(argument->as.first + i));
    }
    return code;
}

static inline void zhitm_free_memory_(void *arena) {
    zhitm_free_arena_((zhitm_arena_ *)arena);
    free(arena);
}

/**
 * Creates an object that stands for the call's memory, so that other objects can have it as a parent. The call holds a
 * reference to it until zhitm_pass_on_memory_ moves the allocations there.
 */
static inline int zhit_keep_memory(zhit_call *call) {
    static const zhit_type type = {"memory", NULL};
    zhitm_objects_ *all = &call->page->handles.objects;
    if (all->count >= ZHIT_OBJECTS_MAX) {
        zhitm_fail_(call, ZHITM_VALUE_ERROR_,
                    "a Hit keeps at most %d objects and kept arguments alive (ZHIT_OBJECTS_MAX); release some handles",
                    ZHIT_OBJECTS_MAX);
    } else if (!call->memory) {
        void *arena = calloc(1, sizeof(zhitm_arena_));
        if (!arena || !(call->memory = zhitm_add_object_(all, &type, arena))) {
            free(arena);
            zhitm_out_of_memory_(call);
            return -1;
        }
        call->memory->destroy = zhitm_free_memory_;
        call->memory->destroyed = arena;
        call->memory->is_memory = 1;
        call->memory->handle_count = 1;
    }
    if (!call->error_module && call->memory && call->signature->owner) {
        zhitm_keep_(call, call->memory, "the arguments");
    }
    return call->error_module ? -1 : 0;
}

static inline int zhit_take(zhit_call *call, int index) {
    zhitm_object_ *object = zhitm_object_in_(call, index);
    if (!object) {
        return 0;
    }
    if (object->owner != object || object->is_shared || object->children || object->uses > 1) {
        zhitm_fail_(call, ZHITM_VALUE_ERROR_, "it takes over %s, but that is %s", zhit_name(call, index),
                    object->uses > 1   ? "passed twice"
                    : object->children ? "needed by other objects; release them first"
                                       : "borrowed or shared");
        return -1;
    }
    for (const zhitm_link_ *link = object->parents; link && call->signature->owner; link = link->next_parent) {
        if (!zhitm_keep_(call, link->parent, zhit_name(call, index))) {
            return -1;
        }
    }
    zhitm_forget_object_(&call->page->handles.objects, object, 0);
    return 0;
}

static inline void zhit_forget(zhit_call *call, const char *type, void *object) {
    zhitm_object_ *known = zhitm_known_object_(call, type, object);
    if (known) {
        zhitm_forget_object_(&call->page->handles.objects, known, 0);
    }
}

static inline void zhit_destroy_children(zhit_call *call, const char *type, void *object) {
    zhitm_object_ *known = zhitm_known_object_(call, type, object);
    if (known) {
        zhitm_destroy_children_(&call->page->handles.objects, known);
    }
}

static inline void zhit_forget_with_children(zhit_call *call, const char *type, void *object) {
    zhit_destroy_children(call, type, object);
    zhit_forget(call, type, object);
}

static inline void zhit_forget_handles(zhit_call *call) {
    zhit_no_parents(call);
    zhitm_drop_handles_(&call->page->handles, 0, 0);
}
