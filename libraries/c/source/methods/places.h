/* Names the part of an argument that is wrong, such as words[2].box[0]. */

#define ZHITM_NO_ITEM_ SIZE_MAX

/** A parameter, a field, an item of a list, or a value of a map. */
typedef struct zhitm_place_ {
    zhit_call *call;
    const zhitm_parameter_ *parameter;
    const struct zhitm_place_ *outer; /* NULL for a parameter */
    size_t item;
    const char *key;
} zhitm_place_;

static inline void zhitm_add_place_(const zhitm_place_ *place, char *message) {
    if (place->outer) {
        zhitm_add_place_(place->outer, message);
    }
    size_t length = strlen(message);
    size_t room = ZHIT_ERROR_MAX + 1 - length;
    if (place->key) {
        snprintf(message + length, room, "[\"%.*s\"]", ZHIT_NAME_MAX, place->key);
    } else if (place->item != ZHITM_NO_ITEM_) {
        snprintf(message + length, room, "[%lu]", (unsigned long)place->item);
    } else {
        snprintf(message + length, room, "%s%s", place->outer ? "." : "", place->parameter->name);
    }
}

/** Like zhitm_fail_, with the place before the text. */
ZHITM_PRINTF_(3, 4)
static inline void zhitm_fail_at_(const zhitm_place_ *place, const char *name, const char *format, ...) {
    if (!place->call->error_module) {
        zhitm_fail_(place->call, name, "%s", "");
        zhitm_add_place_(place, place->call->page->error_message);
        va_list values;
        va_start(values, format);
        zhitm_add_to_message_(place->call, format, values);
        va_end(values);
    }
}

#define ZHITM_REFUSE_AT_(...) (zhitm_fail_at_(__VA_ARGS__), 0)

/** Fails with a message such as "rows[2] must be int, not text". `got` may be NULL. */
static inline int zhitm_must_be_(const zhitm_place_ *place, const char *error, const char *wanted, const char *got) {
    return ZHITM_REFUSE_AT_(place, error, " must be %s%s%s", wanted, got ? ", not " : "", got ? got : "");
}

static inline int zhitm_wrong_type_(const zhitm_place_ *place, const char *wanted, const zhitm_value_ *value) {
    return zhitm_must_be_(place, ZHITM_TYPE_ERROR_, wanted, value->description ? value->description : value->marker);
}
