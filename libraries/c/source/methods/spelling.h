/*
 * Writes parsed types and signatures as text. The plain spelling, for `value` in the reply to `list`, omits each type
 * that only `types` describes (bindings.md, "Unnamed types"). The .NET client parses these lines and splits their
 * parameters at commas, so a tuple must not appear in one.
 */

static inline int zhitm_has_plain_name_(const zhitm_parameter_ *type) {
    while (type->item && type->kind != ZHITM_GENERATOR_) {
        type = type->item;
    }
    return type->kind <= ZHITM_STREAM_ || type->kind == ZHITM_HANDLE_ || type->kind == ZHITM_RECORD_ ||
           type->kind == ZHITM_VOID_;
}

static inline const char *zhitm_type_name_(const zhitm_parameter_ *type) {
    if (type->type || type->enumeration) {
        return type->type ? type->type->name : type->enumeration->name;
    }
    return type->kind == ZHITM_RECORD_ ? type->record->name : zhitm_kind_name_(type->kind);
}

static inline void zhitm_add_between_(zhitm_buffer_ *to, const char *before, const char *text, const char *after) {
    zhitm_add_plain_(to, before);
    zhitm_add_plain_(to, text);
    zhitm_add_plain_(to, after);
}

static inline void zhitm_spell_type_(zhitm_buffer_ *to, const zhitm_parameter_ *type, int is_exact) {
    int is_set = is_exact && type->is_set;
    zhitm_add_plain_(to, is_set ? "set<" : "");
    if (type->kind == ZHITM_LIST_) {
        zhitm_spell_type_(to, type->item, is_exact);
    } else if (type->item) {
        zhitm_add_between_(to, "", zhitm_type_name_(type), "<");
        zhitm_spell_type_(to, type->item, is_exact);
        zhitm_add_plain_(to, ">");
    } else if (type->kind == ZHITM_TUPLE_) {
        for (int i = 0; i < type->record->count; i++) {
            zhitm_add_plain_(to, i == 0 ? "tuple<" : ", ");
            zhitm_spell_type_(to, &type->record->parameters[i], is_exact);
        }
        zhitm_add_plain_(to, ">");
    } else {
        zhitm_add_between_(to, "", zhitm_type_name_(type), is_exact && type->takes_bytes ? "|bytes" : "");
    }
    if (is_set) {
        zhitm_add_plain_(to, ">");
    } else if (type->is_array) {
        zhitm_add_between_(to, "[", type->length, "]");
    }
    zhitm_add_plain_(to, type->is_optional ? "?" : "");
}

static inline void zhitm_spell_plainly_(zhitm_buffer_ *to, const zhitm_signature_ *signature) {
    if (signature->owner) {
        zhitm_add_between_(to, "", signature->owner->name, ".");
    }
    zhitm_add_between_(to, "", signature->name, "(");
    for (int i = 0; i < signature->count; i++) {
        const zhitm_parameter_ *parameter = &signature->parameters[i];
        int has_type = zhitm_has_plain_name_(parameter);
        int has_default = parameter->default_json || (parameter->is_optional && !has_type);
        zhitm_add_plain_(to, i > 0 ? ", " : "");
        if (has_type) {
            zhitm_spell_type_(to, parameter, 0);
        }
        zhitm_add_between_(to, has_type ? " " : "", parameter->name, has_default ? "=..." : "");
    }
    zhitm_add_plain_(to, ")");
    if (signature->result && !signature->sends_pieces && zhitm_has_plain_name_(signature->result)) {
        zhitm_add_plain_(to, " -> ");
        zhitm_spell_type_(to, signature->result, 0);
    }
}
