/* Parses the words and types of a signature. */

typedef struct zhitm_parser_ {
    const char *text;
    const char *at;
    const zhit_type *types;
    const zhitm_table_ *records;
    const zhit_enumeration *enums;
    zhitm_arena_ *arena;
    int is_plain; /* whether the text already is in the plain spelling (spelling.h) */
} zhitm_parser_;

#define ZHITM_AS_TEXT_(text) #text
#define ZHITM_DIGITS_(limit) ZHITM_AS_TEXT_(limit)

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

/** Returns zeroed memory for as long as the server runs, or NULL. */
static inline void *zhitm_new_lasting_(const zhitm_parser_ *parser, size_t size) {
    void *memory = zhitm_allocate_(parser->arena, size);
    if (!memory) {
        fputs("cannot serve: out of memory\n", stderr);
    }
    return memory ? memset(memory, 0, size) : NULL;
}

/** Allocates enough parameters for the rest of the signature, by counting its commas. */
static inline int zhitm_reserve_parameters_(const zhitm_parser_ *parser, zhitm_signature_ *signature) {
    size_t most = 1;
    for (const char *at = parser->at; *at; at++) {
        most += *at == ',';
    }
    signature->parameters = (zhitm_parameter_ *)zhitm_new_lasting_(parser, most * sizeof(zhitm_parameter_));
    return signature->parameters != NULL;
}

/** Consumes the character `sign` if it comes next, and returns whether it did. */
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
        return zhitm_refuse_row_(parser->text,
                                 "a name has more than " ZHITM_DIGITS_(ZHIT_NAME_MAX) " characters (ZHIT_NAME_MAX); ",
                                 "bind it under a shorter one");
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

static inline int zhitm_take_keyword_(zhitm_parser_ *parser, const char *keyword) {
    zhitm_name_ word;
    parser->is_plain = 0;
    return zhitm_take_word_(parser, word) && (strcmp(word, keyword) == 0 || zhitm_expected_(parser, keyword));
}

static inline void zhitm_reset_type_(zhitm_parameter_ *type, zhitm_kind_ kind) {
    memset(type, 0, sizeof *type);
    type->kind = kind;
    type->fixed_length = -1;
    type->length_from = -1;
}

static inline int zhitm_may_be_item_(const zhitm_parser_ *parser, const zhitm_parameter_ *type) {
    if (type->kind == ZHITM_STREAM_) {
        return zhitm_refuse_row_(parser->text, "a list or map has no streams; write bytes", "");
    }
    if (type->length[0] && type->fixed_length < 0) {
        return zhitm_refuse_row_(parser->text, "only the outermost length can have a name; remove ", type->length);
    }
    return 1;
}

/** Turns a type into a list, map or generator of this type. */
static inline int zhitm_wrap_type_(zhitm_parser_ *parser, zhitm_parameter_ *type, zhitm_kind_ kind) {
    zhitm_parameter_ *item = (zhitm_parameter_ *)zhitm_new_lasting_(parser, sizeof *item);
    if (!item || !zhitm_may_be_item_(parser, type)) {
        return 0;
    }
    *item = *type;
    zhitm_reset_type_(type, kind);
    type->item = item;
    return 1;
}

static inline int zhitm_make_array_(zhitm_parser_ *parser, zhitm_parameter_ *parameter) {
    int is_number = parameter->kind <= ZHITM_DOUBLE_ && !parameter->is_array && !parameter->is_optional;
    if (!is_number && !zhitm_wrap_type_(parser, parameter, ZHITM_LIST_)) {
        return 0;
    }
    parameter->is_array = 1;
    return 1;
}

/** Parses what follows the opening bracket of an array or list. */
static inline int zhitm_parse_length_(zhitm_parser_ *parser, zhitm_parameter_ *parameter) {
    if (!zhitm_make_array_(parser, parameter) || !zhitm_take_word_(parser, parameter->length)) {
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

static inline int zhitm_resolve_type_(zhitm_parser_ *parser, zhitm_parameter_ *type, const char *name) {
    zhitm_reset_type_(type, zhitm_kind_of_(name));
    if ((type->type = zhitm_find_type_(parser->types, name))) {
        type->kind = ZHITM_HANDLE_;
    } else if ((type->record = zhitm_find_method_(parser->records, NULL, name))) {
        type->kind = ZHITM_RECORD_;
    } else if ((type->enumeration = zhitm_find_enum_(parser->enums, name))) {
        type->kind = ZHITM_ENUM_;
    } else if (type->kind == ZHITM_TEXT_ && zhitm_take_sign_(parser, '|')) {
        type->takes_bytes = 1;
        return zhitm_take_keyword_(parser, "bytes");
    } else if (type->kind == ZHITM_HANDLE_) {
        return zhitm_refuse_row_(parser->text,
                                 "write int, int64, int16, uint8, double, float, bool, text, bytes, stream, timedelta, "
                                 "datetime, an enum, a record "
                                 "or a name in `types` instead of ",
                                 name);
    }
    return 1;
}

static inline int zhitm_parse_type_(zhitm_parser_ *parser, zhitm_parameter_ *type);

static inline int zhitm_parse_tuple_(zhitm_parser_ *parser, zhitm_parameter_ *type) {
    zhitm_signature_ *items = (zhitm_signature_ *)zhitm_new_lasting_(parser, sizeof *items);
    int is_valid = items && zhitm_reserve_parameters_(parser, items);
    while (is_valid && (items->count == 0 || zhitm_take_sign_(parser, ','))) {
        zhitm_parameter_ *item = &items->parameters[items->count++];
        is_valid = zhitm_parse_type_(parser, item) && zhitm_may_be_item_(parser, item);
    }
    zhitm_reset_type_(type, ZHITM_TUPLE_);
    type->record = items;
    return is_valid;
}

/** Parses what stands between < and >. */
static inline int zhitm_parse_items_(zhitm_parser_ *parser, zhitm_parameter_ *type, const char *name) {
    if (strcmp(name, "map") == 0) {
        return zhitm_parse_type_(parser, type) && zhitm_wrap_type_(parser, type, ZHITM_MAP_);
    }
    parser->is_plain = 0;
    if (strcmp(name, "set") == 0) {
        return type->is_set = zhitm_parse_type_(parser, type) && zhitm_make_array_(parser, type);
    }
    return strcmp(name, "tuple") == 0 ? zhitm_parse_tuple_(parser, type)
                                      : zhitm_refuse_row_(parser->text, "write map, set or tuple instead of ", name);
}

static inline int zhitm_parse_type_(zhitm_parser_ *parser, zhitm_parameter_ *type) {
    zhitm_name_ name;
    int is_valid = zhitm_take_name_(parser, name, "a type");
    if (is_valid && zhitm_take_sign_(parser, '<')) {
        is_valid =
            zhitm_parse_items_(parser, type, name) && (zhitm_take_sign_(parser, '>') || zhitm_expected_(parser, ">"));
    } else if (is_valid) {
        is_valid = zhitm_resolve_type_(parser, type, name);
        parser->is_plain &= zhitm_has_plain_name_(type);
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
