/* Collects the results of a method. */

/** Returns the line, to which the caller must add one value. */
static inline zhitm_buffer_ *zhitm_begin_result_(zhit_call *call) {
    if (call->result_count++ > 0) {
        zhitm_add_plain_(&call->page->results, ",");
    }
    return &call->page->results;
}

static inline void zhit_return_null(zhit_call *call) {
    zhitm_add_plain_(zhitm_begin_result_(call), "null");
}

static inline void zhit_return_int(zhit_call *call, int value) {
    zhitm_add_integer_(zhitm_begin_result_(call), value);
}

static inline void zhit_return_int64(zhit_call *call, int64_t value) {
    zhitm_add_integer_(zhitm_begin_result_(call), value);
}

static inline void zhit_return_double(zhit_call *call, double value) {
    zhitm_add_double_(zhitm_begin_result_(call), value);
}

static inline void zhit_return_bool(zhit_call *call, int value) {
    zhitm_add_plain_(zhitm_begin_result_(call), value ? "true" : "false");
}

static inline void zhit_return_text(zhit_call *call, const char *text) {
    if (text) {
        zhitm_add_string_(zhitm_begin_result_(call), "", text);
    } else {
        zhit_return_null(call);
    }
}

static inline void zhit_return_list(zhit_call *call) {
    call->is_list = 1;
}

/** Whether the reply can take one more buffer with these items. */
static inline int zhitm_has_room_for_(zhit_call *call, size_t count, size_t size) {
    if (call->part_count == ZHIT_BUFFERS_MAX || count > (ZHIT_MESSAGE_MAX - call->part_bytes) / size) {
        zhitm_fail_(call, ZHITM_VALUE_ERROR_,
                    "its results exceed ZHIT_MESSAGE_MAX or ZHIT_BUFFERS_MAX; use zhit_send. The method has run");
    }
    return !call->error_module;
}

/** Adds a buffer without copying it, and begins its marker. The caller must close the marker. */
static inline void zhitm_add_part_(zhit_call *call, const char *marker, const void *bytes, size_t length) {
    zhitm_part_ *part = (zhitm_part_ *)zhitm_new_(call, 1, sizeof *part);
    if (!part) {
        return;
    }
    part->next = NULL;
    part->bytes = bytes;
    part->length = length;
    *(call->last_part ? &call->last_part->next : &call->parts) = part;
    call->last_part = part;
    call->part_bytes += length;

    zhitm_buffer_ *line = zhitm_begin_result_(call);
    zhitm_add_plain_(line, "{\"$\":");
    zhitm_add_string_(line, marker, "");
    zhitm_add_plain_(line, ",\"v\":");
    zhitm_add_digits_(line, call->part_count++, 10);
}

/** Like zhitm_add_part_, for a copy of some items. */
static inline void zhitm_add_copy_(zhit_call *call, const char *marker, const void *items, size_t count, size_t size) {
    void *copy = zhitm_has_room_for_(call, count, size) ? zhitm_new_(call, count, size) : NULL;
    if (copy) {
        zhitm_add_part_(call, marker, count > 0 ? memcpy(copy, items, count * size) : copy, count * size);
    }
}

static inline void zhit_return_bytes(zhit_call *call, const void *bytes, size_t length) {
    zhitm_add_copy_(call, "bytes", bytes, length, 1);
    zhitm_add_plain_(&call->page->results, "}");
}

static inline void zhitm_return_ndarray_(zhit_call *call, zhitm_kind_ kind, const void *items, size_t count) {
    zhitm_buffer_ *line = &call->page->results;
    size_t size = zhitm_item_size_(kind);
    const char dtype[] = {ZHITM_OWN_ORDER_, kind == ZHITM_DOUBLE_ ? 'f' : 'i', (char)('0' + size), 0};
    zhitm_add_copy_(call, "ndarray", items, count, size);
    zhitm_add_plain_(line, ",\"dtype\":");
    zhitm_add_string_(line, dtype, "");
    zhitm_add_plain_(line, ",\"shape\":[");
    zhitm_add_digits_(line, count, 10);
    zhitm_add_plain_(line, "]}");
}

static inline void zhitm_return_array_(zhit_call *call, zhitm_kind_ kind, const void *items, size_t count) {
    if (call->accepts_ndarray) {
        zhitm_return_ndarray_(call, kind, items, count);
        return;
    }
    zhitm_buffer_ *line = zhitm_begin_result_(call);
    zhitm_add_plain_(line, "[");
    for (size_t i = 0; i < count && line->room == ZHITM_HAS_ROOM_; i++) {
        zhitm_add_plain_(line, i > 0 ? "," : "");
        if (kind == ZHITM_DOUBLE_) {
            zhitm_add_double_(line, ((const double *)items)[i]);
        } else {
            zhitm_add_integer_(line, kind == ZHITM_INT_ ? ((const int *)items)[i] : ((const int64_t *)items)[i]);
        }
    }
    zhitm_add_plain_(line, "]");
}

static inline void zhit_return_ints(zhit_call *call, const int *items, size_t count) {
    zhitm_return_array_(call, ZHITM_INT_, items, count);
}

static inline void zhit_return_int64s(zhit_call *call, const int64_t *items, size_t count) {
    zhitm_return_array_(call, ZHITM_INT64_, items, count);
}

static inline void zhit_return_doubles(zhit_call *call, const double *items, size_t count) {
    zhitm_return_array_(call, ZHITM_DOUBLE_, items, count);
}

/** Returns the number of a new handle, or 0. A failed call also needs one, so that its object is destroyed. */
static inline uint64_t zhitm_new_handle_(zhit_call *call, const zhit_type *type, void *pointer) {
    zhitm_handles_ *all = &call->page->handles;
    zhitm_object_ *object =
        zhitm_reserve_handle_(all) ? zhitm_object_of_(all, type, pointer, call->parents, call->parent_count) : NULL;
    if (!object) {
        zhitm_out_of_memory_(call);
        return 0;
    }
    uint64_t number = __atomic_add_fetch(&call->page->service->last_handle, 1, __ATOMIC_RELAXED);
    zhitm_add_handle_(all, number, object);
    call->first_handle = call->first_handle ? call->first_handle : number;
    return number;
}

static inline void zhitm_check_new_handle_(zhit_call *call) {
    const zhitm_handles_ *all = &call->page->handles;
    if (call->is_last || call->page->is_broadcast) {
        zhitm_fail_(call, ZHITM_TYPE_ERROR_,
                    "a job or broadcast cannot return a handle; call it in a page. The method has run");
    } else if (all->count > ZHIT_HANDLES_MAX) {
        zhitm_fail_(call, ZHITM_VALUE_ERROR_, "a page holds at most %d handles; release some. The method has run",
                    ZHIT_HANDLES_MAX);
    } else if (all->object_count > ZHIT_OBJECTS_MAX) {
        zhitm_fail_(call, ZHITM_VALUE_ERROR_,
                    "a page keeps at most %d objects alive, including the parents of its handles. The method has run",
                    ZHIT_OBJECTS_MAX);
    }
}

static inline const zhit_type *zhitm_type_named_(zhit_call *call, const char *type) {
    const zhit_type *row = zhitm_find_type_(call->page->service->user.types, type);
    if (!row) {
        zhitm_abort_(call, "it names a handle of the type %s, which the table `types` lacks", type);
    }
    return row;
}

static inline void zhit_return_handle(zhit_call *call, const char *type, void *object) {
    const zhit_type *row = zhitm_type_named_(call, type);
    if (!object) {
        zhit_return_null(call);
        return;
    }
    zhitm_buffer_ *line = zhitm_begin_result_(call);
    zhitm_add_plain_(line, "{\"$\":\"handle\",\"v\":");
    zhitm_add_digits_(line, zhitm_new_handle_(call, row, object), 10);
    zhitm_add_plain_(line, ",\"class\":");
    zhitm_add_string_(line, "native:", row->name);
    zhitm_add_plain_(line, "}");
    zhitm_check_new_handle_(call);
}

static inline void zhit_return_independent(zhit_call *call, const char *type, void *object) {
    size_t parent_count = call->parent_count;
    call->parent_count = 0;
    zhit_return_handle(call, type, object);
    call->parent_count = parent_count;
}

static inline void zhit_forget(zhit_call *call, const char *type, void *object) {
    zhitm_forget_object_(&call->page->handles, zhitm_type_named_(call, type), object);
}

static inline void zhit_forget_handles(zhit_call *call) {
    zhitm_drop_handles_(&call->page->handles, 0, 0);
    call->parent_count = 0;
}
