/* Parses the signature of a method. */

/** The first three can be the items of arrays. */
typedef enum zhitm_kind_ {
    ZHITM_INT_,
    ZHITM_INT64_,
    ZHITM_DOUBLE_,
    ZHITM_BOOL_,
    ZHITM_TEXT_,
    ZHITM_BYTES_,
    ZHITM_STREAM_,
    ZHITM_HANDLE_
} zhitm_kind_;

static inline const char *zhitm_kind_name_(zhitm_kind_ kind) {
    static const char *const names[] = {"int", "int64", "double", "bool", "text", "bytes", "stream", "handle"};
    return names[kind];
}

/** Returns ZHITM_HANDLE_ for all names that are not built in. */
static inline zhitm_kind_ zhitm_kind_of_(const char *name) {
    int kind = ZHITM_INT_;
    while (kind < ZHITM_HANDLE_ && strcmp(name, zhitm_kind_name_((zhitm_kind_)kind)) != 0) {
        kind++;
    }
    return (zhitm_kind_)kind;
}

static inline size_t zhitm_item_size_(zhitm_kind_ kind) {
    return kind == ZHITM_INT_ ? sizeof(int) : sizeof(int64_t);
}

typedef struct zhitm_parameter_ {
    zhitm_name_ name;
    zhitm_kind_ kind;
    const zhit_type *type; /* of a handle */
    int is_array;
    zhitm_name_ length;   /* the word between its brackets */
    int64_t fixed_length; /* or -1 */
    int length_from;      /* the index of the parameter that sets its length, or -1 */
} zhitm_parameter_;

typedef struct zhitm_signature_ {
    const zhit_method *method;
    const zhit_type *owner; /* or NULL */
    zhitm_name_ name;
    zhitm_parameter_ *parameters;
    int count;
    int has_stream;
    int has_handles;
} zhitm_signature_;

static inline const zhit_type *zhitm_find_type_(const zhit_type *types, const char *name) {
    for (; types && types->name; types++) {
        if (strcmp(types->name, name) == 0) {
            return types;
        }
    }
    return NULL;
}

/** Returns the index of a parameter, or -1. */
static inline int zhitm_find_parameter_(const zhitm_signature_ *signature, const char *name) {
    for (int i = 0; i < signature->count; i++) {
        if (strcmp(signature->parameters[i].name, name) == 0) {
            return i;
        }
    }
    return -1;
}

typedef struct zhitm_parser_ {
    const char *text;
    const char *at;
    const zhit_type *types;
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

/** Parses what follows the opening bracket of an array. */
static inline int zhitm_parse_length_(zhitm_parser_ *parser, zhitm_parameter_ *parameter) {
    if (parameter->kind > ZHITM_DOUBLE_) {
        return zhitm_refuse_row_(parser->text, "only int, int64 and double can be arrays; change ", parameter->name);
    }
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

static inline int zhitm_parse_parameter_(zhitm_parser_ *parser, zhitm_parameter_ *parameter) {
    zhitm_name_ type;
    memset(parameter, 0, sizeof *parameter);
    parameter->fixed_length = -1;
    parameter->length_from = -1;
    if (!zhitm_take_name_(parser, type, "a type")) {
        return 0;
    }
    parameter->kind = zhitm_kind_of_(type);
    if (parameter->kind == ZHITM_HANDLE_ && !(parameter->type = zhitm_find_type_(parser->types, type))) {
        return zhitm_refuse_row_(
            parser->text, "write int, int64, double, bool, text, bytes, stream or a name in `types` instead of ", type);
    }
    if (!zhitm_take_name_(parser, parameter->name, "the name of a parameter")) {
        return 0;
    }
    parameter->is_array = zhitm_take_sign_(parser, '[');
    return !parameter->is_array || zhitm_parse_length_(parser, parameter);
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
static inline int zhitm_tie_length_(const zhitm_signature_ *signature, zhitm_parameter_ *array) {
    const zhitm_parameter_ *parameters = signature->parameters;
    int index = zhitm_find_parameter_(signature, array->length);
    if (index >= 0 && (parameters[index].kind > ZHITM_INT64_ || parameters[index].is_array)) {
        return zhitm_refuse_row_(signature->method->signature, "a length must be an int or int64; change ",
                                 array->length);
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

/** `signature` has its method, and room for ZHIT_PARAMETERS_MAX. On failure, it prints the reason and returns 0. */
static inline int zhitm_parse_signature_(zhitm_signature_ *signature, const zhit_type *types) {
    zhitm_parser_ parser = {signature->method->signature, signature->method->signature, types};
    if (!zhitm_parse_names_(&parser, signature)) {
        return 0;
    }
    if (!zhitm_take_sign_(&parser, '(')) {
        return zhitm_expected_(&parser, "(");
    }
    if (!zhitm_parse_parameters_(&parser, signature)) {
        return 0;
    }
    for (int i = 0; i < signature->count; i++) {
        zhitm_parameter_ *parameter = &signature->parameters[i];
        if (parameter->length[0] && parameter->fixed_length < 0 && !zhitm_tie_length_(signature, parameter)) {
            return 0;
        }
    }
    return zhitm_take_sign_(&parser, 0) || zhitm_expected_(&parser, "the end");
}
