/* Finds out what a value of a request is, and reads the content of markers. */

typedef enum zhitm_form_ {
    ZHITM_IS_OTHER_,
    ZHITM_IS_BOOL_,
    ZHITM_IS_NUMBER_,
    ZHITM_IS_STRING_,
    ZHITM_IS_LIST_,
    ZHITM_IS_OBJECT_,
    ZHITM_IS_PAIRS_,
    ZHITM_IS_BYTES_,
    ZHITM_IS_LONG_TEXT_,
    ZHITM_IS_HEX_,
    ZHITM_IS_NONFINITE_,
    ZHITM_IS_NDARRAY_,
    ZHITM_IS_NPSCALAR_,
    ZHITM_IS_HANDLE_,
    ZHITM_IS_RESULT_,
    ZHITM_IS_STREAM_,
    ZHITM_IS_SET_,
    ZHITM_IS_ENUM_,
    ZHITM_IS_TIMEDELTA_,
    ZHITM_IS_DATETIME_
} zhitm_form_;

typedef struct zhitm_value_ {
    zhitm_form_ form;
    const char *description; /* for error messages; NULL for a marker, where they use `marker` */
    zhitm_name_ marker;
    const char *content; /* the value itself, or `v` of a marker */
    const char *dtype;
    const char *shape;
    const char *number;  /* of an IntEnum */
    const char *members; /* of combined flags */
} zhitm_value_;

static inline zhitm_form_ zhitm_form_of_marker_(const char *name, const char *content) {
    static const struct {
        const char *name;
        zhitm_form_ form;
        char start; /* the first character that its content must have, or 0 */
    } markers[] = {{"handle", ZHITM_IS_HANDLE_, 0},
                   {"bytes", ZHITM_IS_BYTES_, 0},
                   {"ndarray", ZHITM_IS_NDARRAY_, 0},
                   {"stream", ZHITM_IS_STREAM_, 0},
                   {"result", ZHITM_IS_RESULT_, 0},
                   {"bytearray", ZHITM_IS_BYTES_, 0},
                   {"str", ZHITM_IS_LONG_TEXT_, 0},
                   {"int", ZHITM_IS_HEX_, 0},
                   {"float", ZHITM_IS_NONFINITE_, 0},
                   {"npscalar", ZHITM_IS_NPSCALAR_, 0},
                   {"tuple", ZHITM_IS_LIST_, '['},
                   {"dict", ZHITM_IS_PAIRS_, '['},
                   {"dataclass", ZHITM_IS_OBJECT_, '{'},
                   {"namedtuple", ZHITM_IS_OBJECT_, '{'},
                   {"set", ZHITM_IS_SET_, '['},
                   {"frozenset", ZHITM_IS_SET_, '['},
                   {"enum", ZHITM_IS_ENUM_, 0},
                   {"path", ZHITM_IS_STRING_, '"'},
                   {"timedelta", ZHITM_IS_TIMEDELTA_, '['},
                   {"datetime", ZHITM_IS_DATETIME_, '"'}};
    for (size_t i = 0; content && i < sizeof markers / sizeof *markers; i++) {
        if (strcmp(name, markers[i].name) == 0) {
            return !markers[i].start || *content == markers[i].start ? markers[i].form : ZHITM_IS_OTHER_;
        }
    }
    return ZHITM_IS_OTHER_;
}

static inline void zhitm_set_form_(zhitm_value_ *value, zhitm_form_ form, const char *description) {
    value->form = form;
    value->description = description;
}

static inline void zhitm_inspect_object_(const char *json, zhitm_value_ *value) {
    static const char *const keys[] = {"$", "v", "dtype", "shape", "number", "members"};
    const char *members[6];
    zhitm_find_members_(json, keys, members, 6);
    if (!members[0]) {
        zhitm_set_form_(value, ZHITM_IS_OBJECT_, "a dict");
        return;
    }
    zhitm_read_name_(members[0], value->marker);
    zhitm_set_form_(value, zhitm_form_of_marker_(value->marker, members[1]), NULL);
    value->content = members[1];
    value->dtype = members[2];
    value->shape = members[3];
    value->number = members[4];
    value->members = zhitm_begins_(members[5], '[') ? members[5] : NULL;
}

static inline void zhitm_inspect_(const char *json, zhitm_value_ *value) {
    value->content = json;
    value->dtype = NULL;
    value->shape = NULL;
    value->number = NULL;
    value->members = NULL;
    switch (*json) {
    case '{':
        zhitm_inspect_object_(json, value);
        break;
    case '[':
        zhitm_set_form_(value, ZHITM_IS_LIST_, "an array");
        break;
    case '"':
        zhitm_set_form_(value, ZHITM_IS_STRING_, "text");
        break;
    case 't':
    case 'f':
        zhitm_set_form_(value, ZHITM_IS_BOOL_, "a bool");
        break;
    case 'n':
        zhitm_set_form_(value, ZHITM_IS_OTHER_, "null");
        break;
    default:
        zhitm_set_form_(value, ZHITM_IS_NUMBER_, "a number");
    }
}

/** Also accepts an empty array, because that is how PHP encodes an empty dict. */
static inline int zhitm_is_dict_(const zhitm_value_ *value) {
    return value->form == ZHITM_IS_OBJECT_ || value->form == ZHITM_IS_PAIRS_ ||
           (value->form == ZHITM_IS_LIST_ && !zhitm_first_(value->content));
}

/** A position in a dict. */
typedef struct zhitm_entry_ {
    int is_pair;
    const char *next;
    const char *key;
    const char *value;
} zhitm_entry_;

static inline zhitm_entry_ zhitm_entries_of_(const zhitm_value_ *dict) {
    zhitm_entry_ entry = {dict->form == ZHITM_IS_PAIRS_, zhitm_first_(dict->content), NULL, NULL};
    return entry;
}

/** Returns 0 at the end, or if the dict is invalid. */
static inline int zhitm_next_entry_(zhit_call *call, zhitm_entry_ *entry) {
    const char *at = entry->next;
    if (at && entry->is_pair && (*at != '[' || zhitm_count_items_(at) != 2)) {
        return zhitm_invalid_request_(call, "a dict must have pairs");
    }
    entry->key = entry->is_pair ? zhitm_first_(at) : at;
    entry->value = zhitm_next_(entry->key);
    entry->next = zhitm_next_(entry->is_pair ? at : entry->value);
    return entry->key && entry->value;
}

/** Takes the buffer of a marker. Returns 0 if there is none, or if another marker has used it. */
static inline int zhitm_take_buffer_(zhit_call *call, const zhitm_value_ *value, zhitm_span_ *buffer) {
    uint64_t index;
    if (!zhitm_read_natural_(value->content, &index) || index >= call->buffer_count || !call->buffers[index].bytes) {
        return zhitm_invalid_request_(call, "each marker needs the index of a buffer of its own");
    }
    *buffer = call->buffers[index];
    call->buffers[index].bytes = NULL;
    return 1;
}

/** Takes the buffer of an `ndarray` or `npscalar`, which must have `count` items. */
static inline int zhitm_take_items_(zhit_call *call, const zhitm_value_ *value, const zhitm_dtype_ *dtype,
                                    uint64_t count, zhitm_span_ *buffer) {
    if (!zhitm_take_buffer_(call, value, buffer)) {
        return 0;
    }
    int fits = count <= buffer->length && count * dtype->size == buffer->length;
    return fits || zhitm_invalid_request_(call, "the size of a buffer differs from its dtype and shape");
}

static inline zhitm_number_ zhitm_read_npscalar_(zhit_call *call, const zhitm_value_ *value) {
    zhitm_dtype_ dtype;
    zhitm_span_ buffer;
    if (!zhitm_read_dtype_(value->dtype, &dtype) || !zhitm_take_items_(call, value, &dtype, 1, &buffer)) {
        return zhitm_new_number_(ZHITM_NO_NUMBER_, 0, 0);
    }
    return zhitm_read_item_(buffer.bytes, &dtype);
}

/** Reads a number or a bool in any of their forms. */
static inline zhitm_number_ zhitm_number_of_(zhit_call *call, const zhitm_value_ *value) {
    if (value->form == ZHITM_IS_NUMBER_) {
        return zhitm_read_json_number_(value->content);
    }
    if (value->form == ZHITM_IS_BOOL_) {
        return zhitm_new_number_(ZHITM_TRUTH_, *value->content == 't', 0);
    }
    if (value->form == ZHITM_IS_ENUM_ && value->number) {
        zhitm_value_ number;
        zhitm_inspect_(value->number, &number);
        return zhitm_number_of_(call, &number);
    }
    if (value->form == ZHITM_IS_HEX_) {
        return zhitm_read_hex_(value->content);
    }
    if (value->form == ZHITM_IS_NONFINITE_) {
        return zhitm_read_nonfinite_(value->content);
    }
    return value->form == ZHITM_IS_NPSCALAR_ ? zhitm_read_npscalar_(call, value)
                                             : zhitm_new_number_(ZHITM_NO_NUMBER_, 0, 0);
}
