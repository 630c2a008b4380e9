/* Returns values of C++. `Owner` is owned_t, borrowed_t or void. */

namespace zhit::detail {

template <class Owner, class V> void write(zhit_call *call, V &&value);

template <class T> void *address_of(const T *object) {
    return const_cast<T *>(object);
}

template <class T> auto widen(T value) {
    if constexpr (std::is_unsigned_v<T> && sizeof(T) == sizeof(int64_t)) {
        if (value > static_cast<T>(INT64_MAX)) {
            throw error("Overflow", "cannot return " + std::to_string(value) + ": it exceeds int64; return it as text");
        }
    }
    return static_cast<typename decltype(numeric_of<T>())::type>(value);
}

/** An item moves only if its container does. */
template <class Owner, class Container, class Item> void write_item(zhit_call *call, Item &item) {
    detail::write<Owner>(call, static_cast<std::conditional_t<std::is_reference_v<Container>, Item &, Item &&>>(item));
}

template <class Owner, class V> void write_list(zhit_call *call, V &&list) {
    using Item = typename plain<V>::value_type;
    if constexpr (is_any<Item, double, float, int16_t, uint8_t, int, int64_t>) {
        numeric_of<Item>().write_array(call, list.data(), list.size());
    } else if constexpr (is_number<Item>) {
        std::vector<decltype(widen(Item()))> numbers;
        for (Item item : list) {
            numbers.push_back(widen(item));
        }
        write_list<Owner>(call, numbers);
    } else {
        zhit_begin_list(call);
        for (auto &&item : list) {
            if constexpr (std::is_same_v<Item, bool>) {
                zhit_return_bool(call, item);
            } else {
                detail::write_item<Owner, V>(call, item);
            }
        }
        zhit_end_list(call);
    }
}

template <class Owner, class V> void write_map(zhit_call *call, V &&map) {
    zhit_begin_map(call);
    for (auto &[key, item] : map) {
        if constexpr (std::is_same_v<plain<decltype(key)>, std::string>) { /* type_name refuses others */
            if (key.find('\0') != std::string::npos) {
                zhit_raise(call, "InvalidKey", "cannot return a map: a key has a 0 byte; return a list of records");
            }
            zhit_return_key(call, key.c_str());
        }
        detail::write_item<Owner, V>(call, item);
    }
    zhit_end_map(call);
}

template <class Owner, class T> void write_pointer(zhit_call *call, T *object) {
    static_assert(!std::is_void_v<Owner>, "zhit: the result has no known owner; add zhit::owned if zhit must delete "
                                          "it, or zhit::borrowed if it belongs to another object");
    if constexpr (std::is_same_v<Owner, owned_t>) {
        static_assert(std::is_destructible_v<T>,
                      "zhit: this class has no public destructor; return a std::unique_ptr with its deleter");
        zhit_return_handle(call, registered<plain<T>>().name.c_str(), detail::address_of(object));
    } else if constexpr (std::is_const_v<T>) {
        zhit_return_constant(call, registered<plain<T>>().name.c_str(), detail::address_of(object));
    } else {
        zhit_return_borrowed(call, registered<plain<T>>().name.c_str(), detail::address_of(object));
    }
}

template <class Owner, class V> void write_smart(zhit_call *call, V &&pointer) {
    using Object = typename plain<V>::element_type;
    if constexpr (is_a<std::unique_ptr, plain<V>> && std::is_reference_v<V>) {
        static_assert(std::is_same_v<Owner, borrowed_t>,
                      "zhit: this std::unique_ptr keeps its object; add zhit::borrowed");
        detail::write_pointer<borrowed_t>(call, pointer.get());
    } else if constexpr (std::is_same_v<V, std::unique_ptr<Object>>) {
        detail::write_pointer<owned_t>(call, pointer.release());
    } else {
        using Share = std::shared_ptr<const void>;
        void *object = detail::address_of(pointer.get());
        zhit_return_shared(call, registered<plain<Object>>().name.c_str(), object, new Share(std::forward<V>(pointer)),
                           [](void *share) { delete static_cast<Share *>(share); });
    }
}

template <class Owner, class V> void write_own(zhit_call *call, V &&value) {
    using T = plain<V>;
    if (registered<T>().is_record) {
        zhit_begin_map(call);
        throw_if_failed(call);
        for (const field &each : registered<T>().fields) {
            zhit_return_key(call, each.name.c_str());
            each.write(call, std::addressof(value));
        }
        zhit_end_map(call);
    } else if constexpr (std::is_reference_v<V> && std::is_same_v<Owner, borrowed_t>) {
        detail::write_pointer<borrowed_t>(call, std::addressof(value));
    } else if constexpr (std::is_constructible_v<T, V> && !std::is_same_v<V, T &>) {
        static_assert(!std::is_reference_v<V> || !std::is_polymorphic_v<T> || std::is_final_v<T>,
                      "zhit: a copy would lose the derived class of the result; add zhit::borrowed");
        detail::write_pointer<owned_t>(call, new T(std::forward<V>(value)));
    } else {
        static_assert(
            never<T>,
            "zhit: the result refers to an object; add zhit::borrowed, or return a copy or a std::unique_ptr");
    }
}

template <class Owner, class V> void write(zhit_call *call, V &&value) {
    using T = plain<V>;
    if constexpr (std::is_same_v<T, bool>) {
        zhit_return_bool(call, value);
    } else if constexpr (is_any<T, float, double>) {
        zhit_return_double(call, static_cast<double>(value));
    } else if constexpr (is_number<T>) {
        zhit_return_int64(call, widen(value));
    } else if constexpr (std::is_enum_v<T>) {
        zhit_return_int64(call, widen(static_cast<std::underlying_type_t<T>>(value)));
    } else if constexpr (std::is_same_v<T, const char *>) {
        zhit_return_text(call, value);
    } else if constexpr (is_text<T>) {
        zhit_return_chars(call, value.data(), value.size());
    } else if constexpr (is_bytes<T>) {
        zhit_return_bytes(call, value.data(), value.size());
    } else if constexpr (is_list<T>) {
        detail::write_list<Owner>(call, std::forward<V>(value));
    } else if constexpr (is_a<std::optional, T>) {
        value ? detail::write_item<Owner, V>(call, *value) : zhit_return_null(call);
    } else if constexpr (is_map<T>) {
        detail::write_map<Owner>(call, std::forward<V>(value));
    } else if constexpr (is_smart<T>) {
        detail::write_smart<Owner>(call, std::forward<V>(value));
    } else if constexpr (std::is_pointer_v<T>) {
        detail::write_pointer<Owner>(call, value);
    } else {
        detail::write_own<Owner>(call, std::forward<V>(value));
    }
}

} // namespace zhit::detail
