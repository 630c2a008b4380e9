/* Reads and returns the members of enums. */

static inline const zhit_member *zhitm_member_with_(const zhit_enumeration *enumeration, int64_t value) {
    const zhit_member *member = enumeration->members;
    while (member->name && member->value != value) {
        member++;
    }
    return member->name ? member : NULL;
}

/** Finds a member by name. Case and underscores may differ, as long as the match is unambiguous. */
static inline const zhit_member *zhitm_member_named_(const zhit_enumeration *enumeration, const char *name) {
    const zhit_member *alike = NULL;
    int is_ambiguous = 0;
    for (const zhit_member *member = enumeration->members; member->name; member++) {
        if (strcmp(member->name, name) == 0) {
            return member;
        }
        if (zhitm_is_alike_(member->name, name)) {
            is_ambiguous |= alike && alike->value != member->value;
            alike = member;
        }
    }
    return is_ambiguous ? NULL : alike;
}

static inline int zhitm_is_value_of_(const zhit_enumeration *enumeration, int64_t value) {
    int64_t bits = 0;
    for (const zhit_member *member = enumeration->members; member->name; member++) {
        bits |= member->value;
    }
    return enumeration->is_flags ? (value & ~bits) == 0 : zhitm_member_with_(enumeration, value) != NULL;
}

static inline int zhitm_is_combination_(int64_t bits) {
    return ((uint64_t)bits & ((uint64_t)bits - 1)) != 0;
}

static inline int zhitm_refuse_member_(const zhitm_place_ *place) {
    const zhit_enumeration *enumeration = place->parameter->enumeration;
    char names[ZHIT_ERROR_MAX] = "";
    for (const zhit_member *member = enumeration->members; member->name; member++) {
        size_t length = strlen(names);
        snprintf(names + length, sizeof names - length, "%s%s", length > 0 ? ", " : "", member->name);
    }
    return ZHITM_REFUSE_AT_(place, ZHITM_VALUE_ERROR_, " must be %s of %s: %s",
                            enumeration->is_flags ? "a list of members" : "a member", enumeration->name, names);
}

/**
 * Combined flags arrive as a number, so check that the caller and the server agree on the bits of those members. A
 * caller that accepts `members` took its names from the server, so each must match. Others may have their own names.
 */
static inline int zhitm_check_flags_(const zhitm_place_ *place, const char *members) {
    const zhit_member *different = NULL;
    int64_t own_sum = 0;
    int64_t their_sum = 0;
    for (const char *key = zhitm_first_(members), *json; (json = zhitm_next_(key)); key = zhitm_next_(json)) {
        zhitm_name_ name;
        zhitm_value_ theirs;
        zhitm_read_name_(key, name);
        zhitm_inspect_(json, &theirs);
        const zhit_member *own = zhitm_member_named_(place->parameter->enumeration, name);
        if (!own && place->call->accepts_members) {
            return ZHITM_REFUSE_AT_(place, ZHITM_VALUE_ERROR_,
                                    " has the member %s, which the server lacks; update the caller's interface", name);
        }
        if (own) {
            int64_t bits = zhitm_number_of_(place->call, &theirs).integer;
            if (place->call->accepts_members && zhitm_is_combination_(bits) && (bits & ~own->value) == 0) {
                continue; /* such as ALL, which grows when a flag is appended */
            }
            if (bits != own->value && place->call->accepts_members) {
                return ZHITM_REFUSE_AT_(place, ZHITM_VALUE_ERROR_,
                                        " has %s as %lld, which is %lld in the server; update the caller's interface",
                                        own->name, (long long)bits, (long long)own->value);
            }
            different = bits == own->value ? different : own;
            own_sum |= own->value;
            their_sum |= bits;
        }
    }
    return !different || own_sum == their_sum ||
           ZHITM_REFUSE_AT_(place, ZHITM_VALUE_ERROR_,
                            " combines %s, which is %lld in the server; use this number, or pass a list",
                            different->name, (long long)different->value);
}

/** Adds the bits of one name or number to `to`. A Python enum member is matched by name. */
static inline int zhitm_convert_member_(const zhitm_place_ *place, const zhitm_value_ *value, int64_t *to) {
    const zhit_enumeration *enumeration = place->parameter->enumeration;
    int has_name = value->form == ZHITM_IS_STRING_ || value->form == ZHITM_IS_ENUM_;
    zhitm_name_ name;
    zhitm_read_name_(has_name ? value->content : NULL, name);
    const zhit_member *member = zhitm_member_named_(enumeration, name);
    if (!member && has_name && *value->content == '"' && !enumeration->is_flags) {
        return zhitm_refuse_member_(place);
    }
    zhitm_value_ bits = *value;
    if (value->form == ZHITM_IS_ENUM_ && value->members && enumeration->is_flags) {
        if (!zhitm_check_flags_(place, value->members)) {
            return 0;
        }
        zhitm_inspect_(value->content, &bits);
    }
    zhitm_number_ number =
        member ? zhitm_new_number_(ZHITM_INTEGER_, member->value, 0) : zhitm_number_of_(place->call, &bits);
    if (number.kind != ZHITM_INTEGER_ || !zhitm_is_value_of_(enumeration, number.integer)) {
        return zhitm_refuse_member_(place);
    }
    *to |= number.integer;
    return 1;
}

static inline int zhitm_convert_enum_(const zhitm_place_ *place, const zhitm_value_ *value, int64_t *to) {
    *to = 0;
    if (!place->parameter->enumeration->is_flags || (value->form != ZHITM_IS_LIST_ && value->form != ZHITM_IS_SET_)) {
        return zhitm_convert_member_(place, value, to);
    }
    for (const char *item = zhitm_first_(value->content); item; item = zhitm_next_(item)) {
        zhitm_value_ member;
        zhitm_inspect_(item, &member);
        if (!zhitm_convert_member_(place, &member, to)) {
            return 0;
        }
    }
    return 1;
}

/** Names the members that are set, so that a caller with other numbers can notice. Single bits come first. */
static inline void zhitm_return_flags_(zhit_call *call, const zhit_enumeration *enumeration, int64_t value) {
    zhitm_buffer_ *line = zhitm_begin_result_(call);
    const char *before = "\"";
    zhitm_add_plain_(line, "{\"$\":\"enum\",\"v\":");
    zhitm_add_integer_(line, value);
    zhitm_add_plain_(line, ",\"members\":[");
    int64_t unnamed = value;
    for (int takes_combinations = 0; takes_combinations < 2; takes_combinations++) {
        for (const zhit_member *member = enumeration->members; member->name; member++) {
            if ((member->value & unnamed) != 0 && (member->value & ~value) == 0 &&
                (takes_combinations || !zhitm_is_combination_(member->value))) {
                zhitm_add_between_(line, before, member->name, "\",");
                zhitm_add_integer_(line, member->value);
                before = ",\"";
                unnamed &= ~member->value;
            }
        }
    }
    zhitm_add_plain_(line, "]}");
}

static inline void zhit_return_enum(zhit_call *call, const char *type, int64_t value) {
    const zhit_enumeration *enumeration = zhitm_find_enum_(call->page->service->user.enums, type);
    if (!enumeration) {
        zhitm_abort_(call, "it returns a member of %s, which the table `enums` lacks", type);
    }
    const zhit_member *member = enumeration->is_flags ? NULL : zhitm_member_with_(enumeration, value);
    if (member) {
        zhit_return_text(call, member->name);
    } else if (enumeration->is_flags && call->accepts_members) {
        zhitm_return_flags_(call, enumeration, value);
    } else {
        zhit_return_int64(call, value);
    }
}
