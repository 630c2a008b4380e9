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
        return ZHITM_REFUSE_(call, ZHITM_VALUE_ERROR_,
                             "the page's objects have more parents than ZHIT_LINKS_MAX; release some");
    }
    return zhitm_add_link_(all, child, parent) || zhitm_out_of_memory_(call);
}

/** Returns the object of a pointer, or NULL without memory. A new one is borrowed, and gets the call's parents. */
static inline zhitm_object_ *zhitm_object_of_(zhit_call *call, const zhit_type *type, void *pointer) {
    zhitm_objects_ *all = &call->page->handles.objects;
    zhitm_object_ *object = zhitm_object_at_(all, type, pointer);
    if (!object && (object = zhitm_add_object_(all, type, pointer))) {
        for (size_t i = 0; i < call->parent_count && zhitm_add_parent_(call, object, call->parents[i]); i++) {
            object->owner = call->parents[0]->owner;
        }
    }
    return object;
}

static inline void zhitm_check_new_handle_(zhit_call *call) {
    const zhitm_handles_ *all = &call->page->handles;
    if (call->is_last || call->page->is_broadcast) {
        zhitm_fail_(call, ZHITM_TYPE_ERROR_,
                    "a job or broadcast cannot return a handle; call it in a page. The method has run");
    } else if (all->held > ZHIT_HANDLES_MAX) {
        zhitm_fail_(call, ZHITM_VALUE_ERROR_, "a page holds at most %d handles; release some. The method has run",
                    ZHIT_HANDLES_MAX);
    } else if (all->objects.count > ZHIT_OBJECTS_MAX) {
        zhitm_fail_(call, ZHITM_VALUE_ERROR_,
                    "a page keeps at most %d objects alive, including the parents of its handles. The method has run",
                    ZHIT_OBJECTS_MAX);
    }
}

/** Returns the object, or NULL. A failed call also gets a handle, so that its object is destroyed. */
static inline zhitm_object_ *zhitm_return_object_(zhit_call *call, const char *type, void *pointer) {
    const zhit_type *row = zhitm_type_named_(call, type);
    if (!pointer) {
        zhit_return_null(call);
        return NULL;
    }
    zhitm_object_ *object = zhitm_reserve_handle_(&call->page->handles) ? zhitm_object_of_(call, row, pointer) : NULL;
    if (!object) {
        zhitm_out_of_memory_(call);
        return NULL;
    }
    object->is_constant = 0;
    uint64_t number = ZHIT_INCREMENT_(&call->page->service->last_handle);
    zhitm_add_handle_(&call->page->handles, number, object);
    call->first_handle = call->first_handle ? call->first_handle : number;

    zhitm_buffer_ *line = zhitm_begin_result_(call);
    zhitm_add_plain_(line, "{\"$\":\"handle\",\"v\":");
    zhitm_add_digits_(line, number, 10);
    zhitm_add_plain_(line, ",\"class\":");
    zhitm_add_string_(line, "native:", row->name);
    zhitm_add_plain_(line, "}");
    zhitm_check_new_handle_(call);
    return object;
}

static inline void zhit_return_borrowed(zhit_call *call, const char *type, void *object) {
    zhitm_return_object_(call, type, object);
}

static inline int zhit_is_constant(zhit_call *call, const char *type, const void *object) {
    const zhitm_object_ *known = zhitm_object_at_(&call->page->handles.objects, zhitm_type_named_(call, type), object);
    return known && known->is_constant;
}

static inline void zhit_return_constant(zhit_call *call, const char *type, void *object) {
    const zhitm_object_ *known = zhitm_object_at_(&call->page->handles.objects, zhitm_type_named_(call, type), object);
    int is_constant = !known || known->is_constant;
    zhitm_object_ *returned = zhitm_return_object_(call, type, object);
    if (returned) {
        returned->is_constant = is_constant;
    }
}

static inline void zhit_return_handle(zhit_call *call, const char *type, void *object) {
    zhitm_object_ *returned = zhitm_return_object_(call, type, object);
    if (returned) {
        returned->owner = returned;
    }
}

static inline void zhit_return_shared(zhit_call *call, const char *type, void *object, void *share,
                                      void (*release)(void *share)) {
    zhitm_object_ *returned = zhitm_return_object_(call, type, object);
    if (!returned || returned->owner == returned) {
        release(share);
        return;
    }
    returned->owner = returned;
    returned->share = share;
    returned->release = release;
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

/** Returns the object of an argument. NULL if that is null, or forgotten. */
static inline zhitm_object_ *zhitm_object_in_(zhit_call *call, int index) {
    const zhitm_argument_ *argument = zhitm_argument_at_(call, index, ZHITM_HANDLE_, 0);
    return zhitm_object_at_(&call->page->handles.objects, argument->parameter->type, argument->as.pointer);
}

static inline void *zhit_share(zhit_call *call, int index) {
    const zhitm_object_ *object = zhitm_object_in_(call, index);
    if (!object || !object->share) {
        return NULL;
    }
    /* zhit_self may store the share, and then needs the object's parents. */
    zhitm_objects_ *all = &call->page->handles.objects;
    const zhitm_object_ *self =
        call->signature->owner ? zhitm_object_at_(all, call->signature->owner, zhit_self(call)) : NULL;
    for (const zhitm_link_ *link = object->parents; link && self && self->owner; link = link->next_parent) {
        if (!zhitm_has_link_(self->owner, link->parent) && !zhitm_descends_from_(all, link->parent, self->owner)) {
            zhitm_add_parent_(call, self->owner, link->parent);
        }
    }
    return object->share;
}

/** A borrowed zhit_self outlives its handles, so its owner gets the link. */
static inline int zhitm_keep_(zhit_call *call, zhitm_object_ *kept, const char *name) {
    zhitm_objects_ *all = &call->page->handles.objects;
    const zhitm_object_ *self = zhitm_object_at_(all, call->signature->owner, zhit_self(call));
    zhitm_object_ *keeper = self ? self->owner : NULL;
    if (!keeper) {
        return ZHITM_REFUSE_(call, ZHITM_VALUE_ERROR_, "the page does not own the object that would keep %s", name);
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
    zhitm_object_ *kept = zhitm_object_in_(call, index);
    return !kept || zhitm_keep_(call, kept, zhit_name(call, index)) ? 0 : -1;
}

static inline int zhit_take(zhit_call *call, int index) {
    zhitm_object_ *object = zhitm_object_in_(call, index);
    if (!object) {
        return 0;
    }
    if (object->owner != object || object->release || object->children || object->uses > 1) {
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
    zhitm_object_ *known = zhitm_object_at_(&call->page->handles.objects, zhitm_type_named_(call, type), object);
    if (known) {
        zhitm_forget_object_(&call->page->handles.objects, known, 0);
    }
}

static inline void zhit_destroy_children(zhit_call *call, const char *type, void *object) {
    zhitm_object_ *known = zhitm_object_at_(&call->page->handles.objects, zhitm_type_named_(call, type), object);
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
