/* Makes values of C++ from the checked arguments of a call. */

namespace zhit::detail {

template <class T> T read(zhit_call *call, int index);

template <class T, class Wide> T narrow(zhit_call *call, int index, Wide value) {
    if constexpr (!std::is_same_v<T, Wide>) {
        using limits = std::numeric_limits<T>;
        if (value < static_cast<Wide>((limits::min)()) || static_cast<Wide>(static_cast<T>(value)) != value) {
            zhit_refuse(
                call, index,
                ("between " + std::to_string((limits::min)()) + " and " + std::to_string((limits::max)())).c_str());
            throw_if_failed(call);
        }
    }
    return static_cast<T>(value);
}

/** The object of a handle. Unless T is const, the page must be allowed to change it. */
template <class T> T *object_as(zhit_call *call, void *object) {
    const std::string &name = registered<plain<T>>().name;
    if (!std::is_const_v<T> && zhit_is_constant(call, name.c_str(), object)) {
        throw error("Constant", "cannot change this " + name + ": the server has returned it as const");
    }
    return static_cast<T *>(object);
}

template <class T> T read_list(zhit_call *call, int index) {
    using Item = typename T::value_type;
    T list{};
    size_t length = zhit_length(call, index);
    if constexpr (is_number<Item>) {
        const auto *numbers = numeric_of<Item>().read_array(call, index);
        if constexpr (!is_array<T>) {
            list.resize(length);
        }
        for (Item &item : list) {
            item = narrow<Item>(call, index, *numbers++);
        }
    } else {
        for (size_t i = 0; i < length; i++) {
            if constexpr (is_array<T>) {
                list[i] = detail::read<Item>(call, zhit_item(call, index, i));
            } else {
                list.push_back(detail::read<Item>(call, zhit_item(call, index, i)));
            }
        }
    }
    return list;
}

template <class T> T read_smart(zhit_call *call, int index) {
    using Object = typename T::element_type;
    auto *object = static_cast<Object *>(zhit_handle(call, index));
    if constexpr (is_a<std::shared_ptr, T>) {
        const auto *share = static_cast<std::shared_ptr<const void> *>(zhit_share(call, index));
        if (!share) {
            zhit_refuse(call, index, "an object that the server has returned as std::shared_ptr");
        }
        throw_if_failed(call);
        return T(*share, object);
    } else {
        static_assert(std::is_same_v<T, std::unique_ptr<Object>>,
                      "zhit: a std::unique_ptr with its own deleter cannot be a parameter; take a reference");
        zhit_take(call, index);
        throw_if_failed(call);
        return T(object);
    }
}

template <class T> void read_fields(zhit_call *call, int index, T &record) {
    for (const field &each : registered<T>().fields) {
        each.read(call, zhit_field(call, index, each.name.c_str()), std::addressof(record));
    }
}

template <class T> T read_own(zhit_call *call, int index) {
    static_assert(std::is_copy_constructible_v<T>,
                  "zhit: this class cannot be copied; take a reference or a std::unique_ptr");
    if constexpr (std::is_default_constructible_v<T>) {
        if (registered<T>().is_record) {
            T record = T();
            detail::read_fields(call, index, record);
            return record;
        }
    }
    return *static_cast<T *>(zhit_handle(call, index));
}

template <class T> T read(zhit_call *call, int index) {
    if constexpr (std::is_same_v<T, bool>) {
        return zhit_bool(call, index) != 0;
    } else if constexpr (is_number<T>) {
        return narrow<T>(call, index, numeric_of<T>().read(call, index));
    } else if constexpr (is_text<T>) {
        return zhit_text(call, index);
    } else if constexpr (is_bytes<T>) {
        const auto *bytes = static_cast<typename T::value_type *>(zhit_bytes(call, index));
        return T(bytes, bytes + zhit_length(call, index));
    } else if constexpr (is_list<T>) {
        return read_list<T>(call, index);
    } else if constexpr (is_a<std::optional, T>) {
        return zhit_has(call, index) ? T(detail::read<typename T::value_type>(call, index)) : T();
    } else if constexpr (is_map<T>) {
        T map;
        for (size_t i = 0; i < zhit_length(call, index); i++) {
            int item = zhit_item(call, index, i);
            if constexpr (std::is_same_v<typename T::key_type, std::string>) { /* type_name refuses others */
                map.emplace(zhit_name(call, item), detail::read<typename T::mapped_type>(call, item));
            }
        }
        return map;
    } else if constexpr (is_smart<T>) {
        return read_smart<T>(call, index);
    } else if constexpr (std::is_pointer_v<T>) {
        return object_as<std::remove_pointer_t<T>>(call, zhit_handle(call, index));
    } else {
        return read_own<T>(call, index);
    }
}

/** Whether reading this type takes objects away from the page. */
template <class T> constexpr bool takes_over() {
    if constexpr (is_list<T> || is_a<std::optional, T>) {
        return takes_over<typename T::value_type>();
    } else if constexpr (is_map<T>) {
        return takes_over<typename T::mapped_type>();
    } else {
        return is_a<std::unique_ptr, T>;
    }
}

/** Holds the argument of the parameter type P during a call. `count` is 0 if the page does not pass it. */
template <class P, class = void> struct argument {
    static_assert(!std::is_same_v<P, plain<P> &>, "zhit: the page would not see a change of this reference; write "
                                                  "const &, or a lambda that returns the out-parameter");
    static constexpr int count = 1;
    plain<P> value;

    argument(zhit_call *call, int index) : value(detail::read<plain<P>>(call, index)) {
    }
    static std::string type() {
        return type_name<plain<P>, false>();
    }
    P &&get() {
        return static_cast<P &&>(value);
    }
};

/** The page loses its objects only after all other arguments have passed their checks. */
template <class P> struct argument<P, std::enable_if_t<takes_over<plain<P>>()>> {
    static_assert(!std::is_lvalue_reference_v<P>,
                  "zhit: the call would destroy the object of this std::unique_ptr; take a reference to the object");
    static constexpr int count = 1;
    zhit_call *call;
    int index;

    argument(zhit_call *running, int position) : call(running), index(position) {
    }
    static std::string type() {
        return type_name<plain<P>, false>();
    }
    plain<P> get() {
        return detail::read<plain<P>>(call, index);
    }
};

/** A reference to the object of a handle, or to a record. */
template <class T> struct argument<T &, std::enable_if_t<is_own<plain<T>>>> {
    static constexpr int count = 1;
    std::shared_ptr<plain<T>> record;
    T *object = nullptr;

    argument(zhit_call *call, int index) {
        if (!registered<plain<T>>().is_record) {
            object = object_as<T>(call, zhit_handle(call, index));
        } else if constexpr (std::is_default_constructible_v<plain<T>>) {
            record = std::make_shared<plain<T>>();
            detail::read_fields(call, index, *record);
            object = record.get();
        }
    }
    static std::string type() {
        return std::is_const_v<T> ? class_name<plain<T>>() : handle_name<plain<T>>();
    }
    T &get() {
        return *object;
    }
};

template <> struct argument<zhit_call *> {
    static constexpr int count = 0;
    zhit_call *value;

    argument(zhit_call *call, int) : value(call) {
    }
    static std::string type() {
        return "";
    }
    zhit_call *get() {
        return value;
    }
};

} // namespace zhit::detail
