/* Checks the user's tables at the start. On failure, a check prints why and returns 0. */

static inline int zhitm_check_types_(const zhit_type *types) {
    for (const zhit_type *type = types; type && type->name; type++) {
        size_t length = zhitm_word_length_(type->name);
        if (length == 0 || length > ZHIT_NAME_MAX || type->name[length] || zhitm_is_digit_(type->name[0])) {
            return zhitm_refuse_row_(type->name, "the name of a type must be an identifier within ZHIT_NAME_MAX", "");
        }
        zhitm_kind_ kind = zhitm_kind_of_(type->name);
        if ((kind >= ZHITM_INT_ && kind != ZHITM_HANDLE_) || zhitm_find_type_(types, type->name) != type) {
            return zhitm_refuse_row_(type->name, "this type exists already; choose another name", "");
        }
    }
    return 1;
}

static inline int zhitm_reserve_table_(zhitm_parser_ *parser, zhitm_table_ *table, size_t count) {
    if (!(table->signatures = (zhitm_signature_ *)zhitm_allocate_(parser->arena, count * sizeof *table->signatures))) {
        fputs("cannot serve: out of memory\n", stderr);
        return 0;
    }
    memset(table->signatures, 0, count * sizeof *table->signatures);
    table->count = 0;
    return 1;
}

static inline int zhitm_add_method_(zhitm_parser_ *parser, zhitm_table_ *table, const zhit_method *method) {
    zhitm_signature_ *signature = &table->signatures[table->count];
    signature->method = method;
    if (!zhitm_parse_signature_(parser, signature, method->signature)) {
        return 0;
    }
    if (!method->run) {
        return zhitm_refuse_row_(method->signature, "its function is NULL", "");
    }
    if (zhitm_find_method_(table, signature->owner, signature->name)) {
        return zhitm_refuse_row_(method->signature, "two methods have the name ", signature->name);
    }
    table->count++;
    return 1;
}

/** `methods` may be NULL. */
static inline int zhitm_parse_table_(zhitm_parser_ *parser, zhitm_table_ *table, const zhit_method *methods) {
    size_t count = 0;
    while (methods && methods[count].signature) {
        count++;
    }
    int is_valid = zhitm_reserve_table_(parser, table, count);
    for (size_t i = 0; is_valid && i < count; i++) {
        is_valid = zhitm_add_method_(parser, table, &methods[i]);
    }
    return is_valid;
}

static inline int zhitm_declare_record_(zhitm_parser_ *parser, zhitm_table_ *table, const char *row) {
    char *name = table->signatures[table->count].name;
    parser->text = parser->at = row;
    if (!zhitm_take_name_(parser, name, "the name of a record")) {
        return 0;
    }
    if (zhitm_kind_of_(name) != ZHITM_HANDLE_ || zhitm_find_type_(parser->types, name) ||
        zhitm_find_method_(table, NULL, name)) {
        return zhitm_refuse_row_(row, "this type exists already; choose another name", "");
    }
    table->count++;
    return 1;
}

/** It reads all names first, because records may contain each other. `rows` may be NULL. */
static inline int zhitm_parse_records_(zhitm_parser_ *parser, zhitm_table_ *table, const char *const *rows) {
    size_t count = 0;
    while (rows && rows[count]) {
        count++;
    }
    int is_valid = zhitm_reserve_table_(parser, table, count);
    for (size_t i = 0; is_valid && i < count; i++) {
        is_valid = zhitm_declare_record_(parser, table, rows[i]);
    }
    for (size_t i = 0; is_valid && i < count; i++) {
        is_valid =
            zhitm_parse_signature_(parser, &table->signatures[i], rows[i]) &&
            (!table->signatures[i].has_stream || zhitm_refuse_row_(rows[i], "a record has no stream; write bytes", ""));
    }
    return is_valid;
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
