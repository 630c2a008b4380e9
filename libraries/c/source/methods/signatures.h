/* Parses the signature of a method or record. */

typedef struct zhitm_parser_ {
    const char *text;
    const char *at;
    const zhit_type *types;
    const zhitm_table_ *records;
    zhitm_arena_ *arena;
} zhitm_parser_;

/** Prints why a row of a table is invalid, and returns 0. */
static inline int zhitm_refuse_row_(const char *row, const char *problem, const char *word) {
    fprintf(stderr, "cannot serve \"%s\": %s%s\n", row, problem, word);
    return 0;
}

static inline int zhitm_expected_(const zhitm_parser_ *parser, const char *what) {
    fprintf(stderr,
            "cannot serve \"%s\": expected %s at column %d; write a signature like \"Type.name(int a, double b[n])\"\n",
            parser->text, what, (int)(parser->at - parser->text) + 1);
    return 0;
}

/** Skips this sign if it comes next, and returns whether it has. */
static inline int zhitm_take_sign_(zhitm_parser_ *parser, char sign) {
    parser->at = zhitm_skip_spaces_(parser->at);
    if (*parser->at != sign) {
        return 0;
    }
    parser->at++;
    return 1;
}

static inline size_t zhitm_word_length_(const char *text) {
    return strspn(text, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_");
}

static inline int zhitm_take_word_(zhitm_parser_ *parser, zhitm_name_ word) {
    parser->at = zhitm_skip_spaces_(parser->at);
    size_t length = zhitm_word_length_(parser->at);
    if (length > ZHIT_NAME_MAX) {
        return zhitm_expected_(parser, "a name within ZHIT_NAME_MAX");
    }
    memcpy(word, parser->at, length);
    word[length] = 0;
    parser->at += length;
    return 1;
}

static inline int zhitm_take_name_(zhitm_parser_ *parser, zhitm_name_ name, const char *what) {
    parser->at = zhitm_skip_spaces_(parser->at);
    if (zhitm_word_length_(parser->at) == 0 || zhitm_is_digit_(*parser->at)) {
        return zhitm_expected_(parser, what);
    }
    return zhitm_take_word_(parser, name);
}

static inline void zhitm_reset_type_(zhitm_parameter_ *type, zhitm_kind_ kind) {
    memset(type, 0, sizeof *type);
    type->kind = kind;
    type->fixed_length = -1;
    type->length_from = -1;
}

/** Turns a type into a list or map of this type. */
static inline int zhitm_wrap_type_(zhitm_parser_ *parser, zhitm_parameter_ *type, zhitm_kind_ kind) {
    if (type->kind == ZHITM_STREAM_) {
        return zhitm_refuse_row_(parser->text, "a list or map has no streams; write bytes", "");
    }
    if (type->length[0] && type->fixed_length < 0) {
        return zhitm_refuse_row_(parser->text, "only the outermost length can have a name; remove ", type->length);
    }
    zhitm_parameter_ *item = (zhitm_parameter_ *)zhitm_allocate_(parser->arena, sizeof *item);
    if (!item) {
        return zhitm_refuse_row_(parser->text, "out of memory", "");
    }
    *item = *type;
    zhitm_reset_type_(type, kind);
    type->item = item;
    return 1;
}

/** Parses what follows the opening bracket of an array or list. */
static inline int zhitm_parse_length_(zhitm_parser_ *parser, zhitm_parameter_ *parameter) {
    int is_number = parameter->kind <= ZHITM_DOUBLE_ && !parameter->is_array && !parameter->is_optional;
    if (!is_number && !zhitm_wrap_type_(parser, parameter, ZHITM_LIST_)) {
        return 0;
    }
    parameter->is_array = 1;
    if (!zhitm_take_word_(parser, parameter->length)) {
        return 0;
    }
    if (zhitm_is_digit_(parameter->length[0])) {
        uint64_t length;
        const char *end = zhitm_read_digits_(parameter->length, 10, &length);
        if (!end || *end || length > INT_MAX) {
            return zhitm_refuse_row_(parser->text, "invalid length ", parameter->length);
        }
        parameter->fixed_length = (int64_t)length;
    }
    return zhitm_take_sign_(parser, ']') || zhitm_expected_(parser, "]");
}

static inline int zhitm_resolve_type_(const zhitm_parser_ *parser, zhitm_parameter_ *type, const char *name) {
    zhitm_reset_type_(type, zhitm_kind_of_(name));
    if ((type->type = zhitm_find_type_(parser->types, name))) {
        type->kind = ZHITM_HANDLE_;
    } else if ((type->record = zhitm_find_method_(parser->records, NULL, name))) {
        type->kind = ZHITM_RECORD_;
    } else if (type->kind == ZHITM_HANDLE_) {
        return zhitm_refuse_row_(parser->text,
                                 "write int, int64, int16, uint8, double, float, bool, text, bytes, stream, a record "
                                 "or a name in `types` instead of ",
                                 name);
    }
    return 1;
}

static inline int zhitm_parse_type_(zhitm_parser_ *parser, zhitm_parameter_ *type) {
    zhitm_name_ name;
    int is_valid = zhitm_take_name_(parser, name, "a type");
    if (is_valid && strcmp(name, "map") == 0 && zhitm_take_sign_(parser, '<')) {
        is_valid = zhitm_parse_type_(parser, type) && zhitm_wrap_type_(parser, type, ZHITM_MAP_) &&
                   (zhitm_take_sign_(parser, '>') || zhitm_expected_(parser, ">"));
    } else if (is_valid) {
        is_valid = zhitm_resolve_type_(parser, type, name);
    }
    while (is_valid) {
        if (zhitm_take_sign_(parser, '?')) {
            type->is_optional = 1;
        } else if (zhitm_take_sign_(parser, '[')) {
            is_valid = zhitm_parse_length_(parser, type);
        } else {
            return 1;
        }
    }
    return 0;
}

static inline int zhitm_parse_parameter_(zhitm_parser_ *parser, zhitm_parameter_ *parameter) {
    zhitm_name_ name = "";
    if (!zhitm_parse_type_(parser, parameter) || !zhitm_take_name_(parser, name, "the name of a parameter") ||
        (zhitm_take_sign_(parser, '[') && !zhitm_parse_length_(parser, parameter))) {
        return 0;
    }
    for (; parameter; parameter = parameter->item) {
        memcpy(parameter->name, name, sizeof name);
    }
    return 1;
}

/** Checks the type behind `->`, if there is one. Only pages use it. */
static inline int zhitm_parse_result_(zhitm_parser_ *parser) {
    zhitm_parameter_ result;
    const char *type = zhitm_skip_word_(zhitm_skip_spaces_(parser->at), "->");
    parser->at = type ? zhitm_skip_spaces_(type) : parser->at;
    if (type && strcmp(parser->at, "void") == 0) {
        return 1;
    }
    return (!type || zhitm_parse_type_(parser, &result)) &&
           (zhitm_take_sign_(parser, 0) || zhitm_expected_(parser, "the end"));
}

/** Parses what follows the opening parenthesis. */
static inline int zhitm_parse_parameters_(zhitm_parser_ *parser, zhitm_signature_ *signature) {
    if (zhitm_take_sign_(parser, ')')) {
        return 1;
    }
    do {
        if (signature->count == ZHIT_PARAMETERS_MAX) {
            return zhitm_refuse_row_(parser->text, "it has more parameters than ZHIT_PARAMETERS_MAX", "");
        }
        zhitm_parameter_ *parameter = &signature->parameters[signature->count];
        if (!zhitm_parse_parameter_(parser, parameter)) {
            return 0;
        }
        if (zhitm_find_parameter_(signature, parameter->name) >= 0) {
            return zhitm_refuse_row_(parser->text, "two parameters have the name ", parameter->name);
        }
        if (parameter->kind == ZHITM_STREAM_ && signature->has_stream) {
            return zhitm_refuse_row_(parser->text, "a method has at most one stream; write bytes for ",
                                     parameter->name);
        }
        signature->has_stream |= parameter->kind == ZHITM_STREAM_;
        signature->has_handles |= parameter->kind == ZHITM_HANDLE_;
        signature->count++;
    } while (zhitm_take_sign_(parser, ','));
    return zhitm_take_sign_(parser, ')') || zhitm_expected_(parser, "a comma or )");
}

/** Ties an array with `[n]` to the parameter `n`, or else to the first array with `[n]`. */
static inline int zhitm_tie_length_(const zhitm_parser_ *parser, const zhitm_signature_ *signature,
                                    zhitm_parameter_ *array) {
    const zhitm_parameter_ *parameters = signature->parameters;
    int index = zhitm_find_parameter_(signature, array->length);
    if (index >= 0 &&
        (parameters[index].kind < ZHITM_INT_ || parameters[index].kind > ZHITM_INT64_ || parameters[index].is_array)) {
        return zhitm_refuse_row_(parser->text, "a length must be an int or int64; change ", array->length);
    }
    for (int i = 0; index < 0; i++) {
        index = strcmp(parameters[i].length, array->length) == 0 ? i : -1;
    }
    array->length_from = index;
    return 1;
}

/** Parses the name of the method, and that of its type. */
static inline int zhitm_parse_names_(zhitm_parser_ *parser, zhitm_signature_ *signature) {
    if (!zhitm_take_name_(parser, signature->name, "the name of a method")) {
        return 0;
    }
    if (!zhitm_take_sign_(parser, '.')) {
        return 1;
    }
    if (!(signature->owner = zhitm_find_type_(parser->types, signature->name))) {
        return zhitm_refuse_row_(parser->text, "the table `types` lacks ", signature->name);
    }
    signature->has_handles = 1;
    return zhitm_take_name_(parser, signature->name, "the name of a method");
}

/** On failure, it prints the reason and returns 0. */
static inline int zhitm_parse_signature_(zhitm_parser_ *parser, zhitm_signature_ *signature, const char *text) {
    size_t most = 1;
    for (const char *at = text; *at; at++) {
        most += *at == ',';
    }
    parser->text = parser->at = text;
    if (!(signature->parameters =
              (zhitm_parameter_ *)zhitm_allocate_(parser->arena, most * sizeof(zhitm_parameter_)))) {
        return zhitm_refuse_row_(text, "out of memory", "");
    }
    if (!zhitm_parse_names_(parser, signature)) {
        return 0;
    }
    if (!zhitm_take_sign_(parser, '(')) {
        return zhitm_expected_(parser, "(");
    }
    if (!zhitm_parse_parameters_(parser, signature)) {
        return 0;
    }
    for (int i = 0; i < signature->count; i++) {
        zhitm_parameter_ *parameter = &signature->parameters[i];
        if (parameter->length[0] && parameter->fixed_length < 0 && !zhitm_tie_length_(parser, signature, parameter)) {
            return 0;
        }
    }
    return zhitm_parse_result_(parser);
}
