/* Converts one value of a request to the type of its parameter. */

#define ZHITM_NO_ITEM_ SIZE_MAX

/** A parameter, or one of its items. */
typedef struct zhitm_place_ {
    zhit_call *call;
    const zhitm_parameter_ *parameter;
    size_t item;
} zhitm_place_;

/** Fails with a message such as "rows[2] must be int, not text". `got` may be NULL. */
static inline int zhitm_must_be_(const zhitm_place_ *place, const char *error, const char *wanted, const char *got) {
    char item[24] = "";
    if (place->item != ZHITM_NO_ITEM_) {
        snprintf(item, sizeof item, "[%lu]", (unsigned long)place->item);
    }
    return ZHITM_REFUSE_(place->call, error, "%s%s must be %s%s%s", place->parameter->name, item, wanted,
                         got ? ", not " : "", got ? got : "");
}

static inline int zhitm_wrong_type_(const zhitm_place_ *place, const char *wanted, const zhitm_value_ *value) {
    return zhitm_must_be_(place, ZHITM_TYPE_ERROR_, wanted, value->description ? value->description : value->marker);
}

static inline int zhitm_check_number_(const zhitm_place_ *place, const zhitm_number_ *number) {
    static const char *const ranges[] = {"within 32 bits", "within 64 bits", "within the range of double"};
    zhitm_kind_ kind = place->parameter->kind;
    int is_truth = number->kind == ZHITM_TRUTH_;
    if (is_truth != (kind == ZHITM_BOOL_)) {
        return zhitm_must_be_(place, ZHITM_TYPE_ERROR_, zhitm_kind_name_(kind), is_truth ? "a bool" : "a number");
    }
    if (kind == ZHITM_BOOL_) {
        return 1;
    }
    if (number->kind == ZHITM_REAL_ && kind != ZHITM_DOUBLE_) {
        return zhitm_must_be_(place, ZHITM_TYPE_ERROR_, zhitm_kind_name_(kind), "a float");
    }
    if (kind == ZHITM_DOUBLE_ && number->kind == ZHITM_INTEGER_ &&
        (number->real >= (double)INT64_MAX || (int64_t)number->real != number->integer)) {
        return zhitm_must_be_(place, ZHITM_VALUE_ERROR_, "a float, or an integer that a double holds exactly", NULL);
    }
    int fits = kind == ZHITM_DOUBLE_ ? number->kind != ZHITM_OVERFLOW_ : number->kind == ZHITM_INTEGER_;
    if (kind == ZHITM_INT_ && (number->integer < INT_MIN || number->integer > INT_MAX)) {
        fits = 0;
    }
    return fits || zhitm_must_be_(place, ZHITM_VALUE_ERROR_, ranges[kind], NULL);
}

/** Stores an int, int64, double or bool. */
static inline int zhitm_store_number_(const zhitm_place_ *place, zhitm_number_ number, void *to) {
    if (!zhitm_check_number_(place, &number)) {
        return 0;
    }
    if (place->parameter->kind == ZHITM_DOUBLE_) {
        *(double *)to = number.real;
    } else if (place->parameter->kind == ZHITM_INT64_) {
        *(int64_t *)to = number.integer;
    } else {
        *(int *)to = (int)number.integer;
    }
    return 1;
}

static inline int zhitm_convert_number_(const zhitm_place_ *place, const zhitm_value_ *value, void *to) {
    zhitm_number_ number = zhitm_number_of_(place->call, value);
    if (number.kind == ZHITM_NO_NUMBER_) {
        return zhitm_wrong_type_(place, zhitm_kind_name_(place->parameter->kind), value);
    }
    return zhitm_store_number_(place, number, to);
}

static inline int zhitm_convert_list_(zhitm_place_ place, const char *list, zhitm_argument_ *argument) {
    size_t size = zhitm_item_size_(place.parameter->kind);
    argument->length = zhitm_count_items_(list);
    char *items = (char *)(argument->as.pointer = zhitm_new_(place.call, argument->length, size));
    place.item = 0;
    for (const char *item = zhitm_first_(list); items && item; item = zhitm_next_(item), place.item++) {
        zhitm_value_ value;
        zhitm_inspect_(item, &value);
        if (!zhitm_convert_number_(&place, &value, items + place.item * size)) {
            return 0;
        }
    }
    return items != NULL;
}

/** If the items have the parameter's type, the method gets the buffer itself. */
static inline int zhitm_convert_items_(zhitm_place_ place, const zhitm_dtype_ *dtype, char *buffer,
                                       zhitm_argument_ *argument) {
    size_t size = zhitm_item_size_(place.parameter->kind);
    char kind = place.parameter->kind == ZHITM_DOUBLE_ ? 'f' : 'i';
    if (dtype->kind == kind && dtype->size == size && dtype->order == ZHITM_OWN_ORDER_) {
        argument->as.pointer = buffer;
        return 1;
    }
    char *items = (char *)(argument->as.pointer = zhitm_new_(place.call, argument->length, size));
    for (place.item = 0; items && place.item < argument->length; place.item++) {
        zhitm_number_ number = zhitm_read_item_(buffer + place.item * dtype->size, dtype);
        if (!zhitm_store_number_(&place, number, items + place.item * size)) {
            return 0;
        }
    }
    return items != NULL;
}

static inline int zhitm_convert_ndarray_(const zhitm_place_ *place, const zhitm_value_ *value,
                                         zhitm_argument_ *argument) {
    zhitm_dtype_ dtype;
    if (!zhitm_read_dtype_(value->dtype, &dtype)) {
        return zhitm_must_be_(place, ZHITM_TYPE_ERROR_, "an array of integers, or of floats with 32 or 64 bits", NULL);
    }
    uint64_t count;
    const char *extent = zhitm_begins_(value->shape, '[') ? zhitm_first_(value->shape) : NULL;
    if (!zhitm_read_natural_(extent, &count) || zhitm_next_(extent)) {
        return zhitm_must_be_(place, ZHITM_VALUE_ERROR_, "an array with one dimension", NULL);
    }
    zhitm_span_ buffer;
    argument->length = (size_t)count;
    return zhitm_take_items_(place->call, value, &dtype, count, &buffer) &&
           zhitm_convert_items_(*place, &dtype, buffer.bytes, argument);
}

static inline int zhitm_convert_array_(const zhitm_place_ *place, const zhitm_value_ *value,
                                       zhitm_argument_ *argument) {
    if (value->form == ZHITM_IS_LIST_) {
        return zhitm_convert_list_(*place, value->content, argument);
    }
    return value->form == ZHITM_IS_NDARRAY_ ? zhitm_convert_ndarray_(place, value, argument)
                                            : zhitm_wrong_type_(place, "an array", value);
}

static inline int zhitm_decode_text_(zhit_call *call, const char *json, zhitm_span_ *text) {
    size_t size = (size_t)(zhitm_skip_string_(json) - json); /* an escape is longer than its character */
    if (!(text->bytes = (char *)zhitm_new_(call, size, 1))) {
        return 0;
    }
    text->length = zhitm_decode_string_(json, text->bytes, size);
    return text->length < size;
}

static inline int zhitm_convert_text_(const zhitm_place_ *place, const zhitm_value_ *value, zhitm_argument_ *argument) {
    zhitm_span_ text;
    int is_long = value->form == ZHITM_IS_LONG_TEXT_;
    if (!is_long && value->form != ZHITM_IS_STRING_) {
        return zhitm_wrong_type_(place, "text", value);
    }
    if (!(is_long ? zhitm_take_buffer_(place->call, value, &text)
                  : zhitm_decode_text_(place->call, value->content, &text))) {
        return 0;
    }
    argument->as.pointer = text.bytes;
    argument->length = text.length;
    return zhitm_valid_length_(text.bytes) == text.length ||
           zhitm_must_be_(place, ZHITM_VALUE_ERROR_, "valid UTF-8, without 0 bytes and lone surrogates", NULL);
}

static inline int zhitm_convert_bytes_(const zhitm_place_ *place, const zhitm_value_ *value,
                                       zhitm_argument_ *argument) {
    zhitm_span_ buffer;
    if (value->form != ZHITM_IS_BYTES_) {
        return zhitm_wrong_type_(place, "bytes", value);
    }
    if (!zhitm_take_buffer_(place->call, value, &buffer)) {
        return 0;
    }
    argument->as.pointer = buffer.bytes;
    argument->length = buffer.length;
    return 1;
}

static inline int zhitm_convert_stream_(const zhitm_place_ *place, const zhitm_value_ *value) {
    uint64_t index;
    if (value->form == ZHITM_IS_BYTES_) {
        return zhitm_take_buffer_(place->call, value, &place->call->stream_bytes);
    }
    if (value->form != ZHITM_IS_STREAM_) {
        return zhitm_wrong_type_(place, "a stream or bytes", value);
    }
    place->call->has_stream_marker = 1;
    return (zhitm_read_natural_(value->content, &index) && index == 0) ||
           zhitm_invalid_request_(place->call, "`v` of a stream must be 0");
}

/** Returns the object of a handle of this page, or NULL. */
static inline zhitm_object_ *zhitm_find_object_(const zhit_call *call, const char *json) {
    uint64_t number;
    const zhitm_handle_ *handle =
        zhitm_read_natural_(json, &number) ? zhitm_find_handle_(&call->page->handles, number) : NULL;
    return handle && handle->object->type ? handle->object : NULL;
}

static inline int zhitm_convert_handle_(const zhitm_place_ *place, const zhitm_value_ *value,
                                        zhitm_argument_ *argument) {
    const zhit_type *type = place->parameter->type;
    if (value->form != ZHITM_IS_HANDLE_) {
        return zhitm_wrong_type_(place, type->name, value);
    }
    zhitm_object_ *object = zhitm_find_object_(place->call, value->content);
    if (!object) {
        return zhitm_must_be_(place, ZHITM_VALUE_ERROR_, "a handle of this page",
                              "one that is released or belongs to another page");
    }
    if (object->type != type) {
        return zhitm_must_be_(place, ZHITM_TYPE_ERROR_, type->name, object->type->name);
    }
    argument->as.pointer = object->pointer;
    place->call->parents[place->call->parent_count++] = object;
    return 1;
}

static inline int zhitm_convert_(zhit_call *call, const zhitm_parameter_ *parameter, zhitm_argument_ *argument) {
    zhitm_place_ place = {call, parameter, ZHITM_NO_ITEM_};
    zhitm_value_ value;
    zhitm_inspect_(argument->json, &value);
    if (parameter->is_array) {
        return zhitm_convert_array_(&place, &value, argument);
    }
    if (parameter->kind == ZHITM_TEXT_) {
        return zhitm_convert_text_(&place, &value, argument);
    }
    if (parameter->kind == ZHITM_BYTES_) {
        return zhitm_convert_bytes_(&place, &value, argument);
    }
    if (parameter->kind == ZHITM_STREAM_) {
        return zhitm_convert_stream_(&place, &value);
    }
    if (parameter->kind == ZHITM_HANDLE_) {
        return zhitm_convert_handle_(&place, &value, argument);
    }
    return zhitm_convert_number_(&place, &value, &argument->as);
}
