/* Assigns the arguments of a request to the parameters of its method, and checks them. */

static inline int zhitm_assign_args_(zhit_call *call) {
    const char *args = call->request[ZHITM_KEY_ARGS_];
    int count = 0;
    for (const char *item = zhitm_first_(args); item; item = zhitm_next_(item)) {
        if (count == call->signature->count) {
            return ZHITM_REFUSE_(call, ZHITM_TYPE_ERROR_, "too many arguments: it takes %d, not %lu", count,
                                 (unsigned long)zhitm_count_items_(args));
        }
        call->arguments[count++].json = item;
    }
    return 1;
}

static inline int zhitm_assign_keyword_(zhit_call *call, const char *key, const char *json) {
    zhitm_name_ name;
    zhitm_read_name_(key, name);
    int index = zhitm_find_parameter_(call->signature, name);
    if (index < 0) {
        return ZHITM_REFUSE_(call, ZHITM_TYPE_ERROR_, "it has no parameter %s", name);
    }
    if (call->arguments[index].json) {
        return ZHITM_REFUSE_(call, ZHITM_TYPE_ERROR_, "%s is given twice", name);
    }
    call->arguments[index].json = json;
    return 1;
}

/** Assigns the content of the marker `dict`. */
static inline int zhitm_assign_pairs_(zhit_call *call, const char *pairs) {
    for (const char *pair = zhitm_first_(pairs); pair; pair = zhitm_next_(pair)) {
        if (*pair != '[' || zhitm_count_items_(pair) != 2) {
            return zhitm_invalid_request_(call, "a dict must have pairs");
        }
        if (!zhitm_assign_keyword_(call, zhitm_first_(pair), zhitm_next_(zhitm_first_(pair)))) {
            return 0;
        }
    }
    return 1;
}

static inline int zhitm_assign_kwargs_(zhit_call *call) {
    zhitm_value_ kwargs;
    if (!call->request[ZHITM_KEY_KWARGS_]) {
        return 1;
    }
    zhitm_inspect_(call->request[ZHITM_KEY_KWARGS_], &kwargs);
    if (kwargs.form == ZHITM_IS_PAIRS_) {
        return zhitm_assign_pairs_(call, kwargs.content);
    }
    if (kwargs.form != ZHITM_IS_OBJECT_) {
        return zhitm_invalid_request_(call, "`kwargs` must be a dict");
    }
    for (const char *key = zhitm_first_(kwargs.content), *json; (json = zhitm_next_(key)); key = zhitm_next_(json)) {
        if (!zhitm_assign_keyword_(call, key, json)) {
            return 0;
        }
    }
    return 1;
}

/** The length that a parameter sets for arrays: its own length, or its value. */
static inline int64_t zhitm_length_set_by_(const zhit_call *call, int index) {
    const zhitm_parameter_ *parameter = &call->signature->parameters[index];
    const zhitm_argument_ *argument = &call->arguments[index];
    if (parameter->is_array) {
        return (int64_t)argument->length;
    }
    return parameter->kind == ZHITM_INT_ ? argument->as.integer : argument->as.integer64;
}

static inline int zhitm_check_length_(zhit_call *call, int index) {
    const zhitm_parameter_ *array = &call->signature->parameters[index];
    int source = array->length_from;
    if (source < 0 && array->fixed_length < 0) {
        return 1;
    }
    long long wanted = source < 0 ? array->fixed_length : zhitm_length_set_by_(call, source);
    long long length = (long long)call->arguments[index].length;
    return length == wanted || ZHITM_REFUSE_(call, ZHITM_VALUE_ERROR_, "%s must have the length %lld%s%s, not %lld",
                                             array->name, wanted, source < 0 ? "" : " because of ",
                                             source < 0 ? "" : call->signature->parameters[source].name, length);
}

/** Makes room for the arguments. `self` may be NULL. */
static inline int zhitm_begin_arguments_(zhit_call *call, zhitm_object_ *self) {
    size_t count = (size_t)call->signature->count;
    call->arguments = (zhitm_argument_ *)zhitm_new_(call, count, sizeof *call->arguments);
    call->parents = (zhitm_object_ **)zhitm_new_(call, count + 1, sizeof(zhitm_object_ *));
    if (!call->arguments || !call->parents) {
        return 0;
    }
    memset(call->arguments, 0, count * sizeof *call->arguments);
    if (self) {
        call->self = self->pointer;
        call->parents[call->parent_count++] = self;
    }
    return 1;
}

static inline int zhitm_take_arguments_(zhit_call *call, zhitm_object_ *self) {
    const zhitm_signature_ *signature = call->signature;
    int is_valid = zhitm_begin_arguments_(call, self) && zhitm_assign_args_(call) && zhitm_assign_kwargs_(call);
    for (int i = 0; is_valid && i < signature->count; i++) {
        const zhitm_parameter_ *parameter = &signature->parameters[i];
        is_valid = call->arguments[i].json ? zhitm_convert_(call, parameter, &call->arguments[i])
                                           : ZHITM_REFUSE_(call, ZHITM_TYPE_ERROR_, "%s is missing", parameter->name);
    }
    for (int i = 0; is_valid && i < signature->count; i++) {
        is_valid = zhitm_check_length_(call, i);
    }
    return is_valid;
}
