/* Checks the user's tables at the start. On failure, a check prints why and returns 0. */

static inline int zhitm_check_name_(const char *name, const char *what) {
    size_t length = zhitm_word_length_(name);
    return (length > 0 && length <= ZHIT_NAME_MAX && !name[length] && !zhitm_is_digit_(name[0])) ||
           zhitm_refuse_row_(
               name, what,
               " must be an identifier of at most " ZHITM_DIGITS_(ZHIT_NAME_MAX) " characters (ZHIT_NAME_MAX)");
}

static inline int zhitm_check_types_(const zhit_type *types) {
    for (const zhit_type *type = types; type && type->name; type++) {
        if (!zhitm_check_name_(type->name, "the name of a type")) {
            return 0;
        }
        zhitm_kind_ kind = zhitm_kind_of_(type->name);
        if ((kind >= ZHITM_INT_ && kind <= ZHITM_STREAM_) || zhitm_find_type_(types, type->name) != type) {
            return zhitm_refuse_row_(type->name, "this type exists already; choose another name", "");
        }
    }
    return 1;
}

static inline int zhitm_check_members_(const zhit_enumeration *row) {
    if (!row->members || !row->members->name) {
        return zhitm_refuse_row_(row->name, "this enum has no members; add one", "");
    }
    for (const zhit_member *member = row->members; member->name; member++) {
        if (!zhitm_check_name_(member->name, "the name of a member")) {
            return 0;
        }
        for (const zhit_member *earlier = row->members; earlier < member; earlier++) {
            if (strcmp(earlier->name, member->name) == 0) {
                return zhitm_refuse_row_(row->name, "two members have the name ", member->name);
            }
        }
    }
    return 1;
}

static inline int zhitm_check_enums_(const zhit_methods *user) {
    for (const zhit_enumeration *row = user->enums; row && row->name; row++) {
        if (!zhitm_check_name_(row->name, "the name of an enum") || !zhitm_check_members_(row)) {
            return 0;
        }
        if (zhitm_kind_of_(row->name) != ZHITM_HANDLE_ || zhitm_find_type_(user->types, row->name) ||
            zhitm_find_enum_(user->enums, row->name) != row) {
            return zhitm_refuse_row_(row->name, "this type exists already; choose another name", "");
        }
    }
    return 1;
}

static inline int zhitm_check_errors_(const char *const *names) {
    while (names && *names && zhitm_check_name_(*names, "the name of an error")) {
        names++;
    }
    return !names || !*names;
}

/** `rows` may be NULL. */
static inline const zhitm_base_ *zhitm_parse_bases_(const zhitm_parser_ *parser, const zhit_base *rows) {
    size_t count = 0;
    while (rows && rows[count].type) {
        count++;
    }
    zhitm_base_ *bases = (zhitm_base_ *)zhitm_new_lasting_(parser, (count + 1) * sizeof *bases);
    for (size_t i = 0; bases && i < count; i++) {
        const char *name = rows[i].base ? rows[i].base : "NULL";
        zhitm_base_ row = {zhitm_find_type_(parser->types, rows[i].type), zhitm_find_type_(parser->types, name),
                           &rows[i]};
        if (!row.type || !row.base) {
            zhitm_refuse_row_(rows[i].type, "the table `types` lacks ", row.type ? name : rows[i].type);
            return NULL;
        }
        if (zhitm_is_a_(bases, row.base, row.type)) {
            zhitm_refuse_row_(rows[i].type, "it would derive from itself; remove its base ", name);
            return NULL;
        }
        bases[i] = row;
    }
    return bases;
}

static inline int zhitm_reserve_table_(zhitm_parser_ *parser, zhitm_table_ *table, size_t count) {
    table->signatures = (zhitm_signature_ *)zhitm_new_lasting_(parser, count * sizeof *table->signatures);
    table->count = 0;
    return table->signatures != NULL;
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
        return zhitm_refuse_row_(method->signature, "give each overload its own name: two methods have the name ",
                                 signature->name);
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
    if (zhitm_kind_of_(name) <= ZHITM_STREAM_ || zhitm_find_enum_(parser->enums, name) ||
        zhitm_find_type_(parser->types, name) || zhitm_find_method_(table, NULL, name)) {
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
