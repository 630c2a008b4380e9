/* Checks the user's tables at the start, and finds methods in them. On failure, a check prints why and returns 0. */

typedef struct zhitm_table_ {
    zhitm_signature_ *signatures;
    size_t count;
} zhitm_table_;

static inline const zhitm_signature_ *zhitm_find_method_(const zhitm_table_ *table, const zhit_type *owner,
                                                         const char *name) {
    for (size_t i = 0; i < table->count; i++) {
        const zhitm_signature_ *signature = &table->signatures[i];
        if (signature->owner == owner && signature->name[0] == name[0] && strcmp(signature->name, name) == 0) {
            return signature;
        }
    }
    return NULL;
}

static inline int zhitm_check_types_(const zhit_type *types) {
    for (const zhit_type *type = types; type && type->name; type++) {
        size_t length = zhitm_word_length_(type->name);
        if (length == 0 || length > ZHIT_NAME_MAX || type->name[length] || zhitm_is_digit_(type->name[0])) {
            return zhitm_refuse_row_(type->name, "the name of a type must be an identifier within ZHIT_NAME_MAX", "");
        }
        if (zhitm_kind_of_(type->name) != ZHITM_HANDLE_ || zhitm_find_type_(types, type->name) != type) {
            return zhitm_refuse_row_(type->name, "this type exists already; choose another name", "");
        }
    }
    return 1;
}

static inline int zhitm_add_method_(zhitm_table_ *table, const zhit_method *method, const zhit_type *types,
                                    zhitm_arena_ *arena) {
    zhitm_parameter_ parameters[ZHIT_PARAMETERS_MAX];
    zhitm_signature_ signature;
    memset(&signature, 0, sizeof signature);
    signature.method = method;
    signature.parameters = parameters;
    if (!zhitm_parse_signature_(&signature, types)) {
        return 0;
    }
    if (!method->run) {
        return zhitm_refuse_row_(method->signature, "its function is NULL", "");
    }
    if (zhitm_find_method_(table, signature.owner, signature.name)) {
        return zhitm_refuse_row_(method->signature, "two methods have the name ", signature.name);
    }
    size_t size = (size_t)signature.count * sizeof *parameters;
    if (!(signature.parameters = (zhitm_parameter_ *)zhitm_allocate_(arena, size))) {
        return zhitm_refuse_row_(method->signature, "out of memory", "");
    }
    memcpy(signature.parameters, parameters, size);
    table->signatures[table->count++] = signature;
    return 1;
}

/** `methods` may be NULL. */
static inline int zhitm_parse_table_(zhitm_table_ *table, const zhit_method *methods, const zhit_type *types,
                                     zhitm_arena_ *arena) {
    size_t count = 0;
    while (methods && methods[count].signature) {
        count++;
    }
    if (!(table->signatures = (zhitm_signature_ *)zhitm_allocate_(arena, count * sizeof *table->signatures))) {
        fputs("cannot serve: out of memory\n", stderr);
        return 0;
    }
    table->count = 0;
    for (size_t i = 0; i < count; i++) {
        if (!zhitm_add_method_(table, &methods[i], types, arena)) {
            return 0;
        }
    }
    return 1;
}

static inline int zhitm_check_broadcasts_(const zhitm_table_ *table) {
    for (size_t i = 0; i < table->count; i++) {
        if (table->signatures[i].has_handles) {
            return zhitm_refuse_row_(table->signatures[i].method->signature,
                                     "a broadcast has no handles; move it to `methods`", "");
        }
    }
    return 1;
}
