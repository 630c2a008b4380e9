/* Bools, numbers and enums. */

namespace zhit::detail {

template <class T>
constexpr bool is_number = (std::is_integral_v<T> && !std::is_same_v<T, bool> &&
                            std::numeric_limits<std::conditional_t<std::is_integral_v<T>, T, int>>::digits <= 64) ||
                           is_any<T, float, double>;

/** The functions of zhit_methods.h for one kind of number. */
template <class T> struct numeric {
    using type = T;
    const char *name;
    T (*read)(zhit_call *, int);
    T *(*read_array)(zhit_call *, int);
    void (*write_array)(zhit_call *, const T *, size_t);
};

/** Widening 16-bit items may run out of memory. */
inline int *read_ints(zhit_call *call, int index) {
    int *numbers = zhit_ints(call, index);
    if (!numbers) {
        throw_if_failed(call);
    }
    return numbers;
}

template <class T> constexpr auto numeric_of() {
    if constexpr (std::is_same_v<T, double>) {
        return numeric<T>{"double", zhit_double, zhit_doubles, zhit_return_doubles};
    } else if constexpr (std::is_same_v<T, float>) {
        return numeric<T>{"float", zhit_float, zhit_floats, zhit_return_floats};
    } else if constexpr (std::is_same_v<T, int16_t>) {
        return numeric<T>{"int16", zhit_int16, zhit_int16s, zhit_return_int16s};
    } else if constexpr (std::is_same_v<T, uint8_t>) {
        return numeric<T>{"uint8", zhit_uint8, zhit_uint8s, zhit_return_uint8s};
    } else if constexpr (std::numeric_limits<T>::digits <= std::numeric_limits<int>::digits) {
        return numeric<int>{"int", zhit_int, read_ints, zhit_return_ints};
    } else {
        return numeric<int64_t>{"int64", zhit_int64, zhit_int64s, zhit_return_int64s};
    }
}

template <class T> constexpr bool exceeds_int64([[maybe_unused]] T value) {
    if constexpr (std::is_unsigned_v<T> && sizeof(T) == sizeof(int64_t)) {
        return value > static_cast<T>(INT64_MAX);
    } else {
        return false;
    }
}

/** Returns the least and the greatest value that a caller can pass. */
template <class T> std::string range_of(const char *separator) {
    using limits = std::numeric_limits<T>;
    int64_t most = exceeds_int64((limits::max)()) ? INT64_MAX : static_cast<int64_t>((limits::max)());
    return std::to_string((limits::min)()) + separator + std::to_string(most);
}

template <class T, class Wide> T narrow(zhit_call *call, int index, Wide value) {
    if constexpr (!std::is_same_v<T, Wide>) {
        if (value < static_cast<Wide>((std::numeric_limits<T>::min)()) ||
            static_cast<Wide>(static_cast<T>(value)) != value) {
            refuse_argument(call, index, "between " + range_of<T>(" and "));
        }
    }
    return static_cast<T>(value);
}

template <class T> auto widen(T value) {
    if (exceeds_int64(value)) {
        throw error("Overflow", "cannot return " + std::to_string(value) +
                                    ": it exceeds int64; return it as text, or as a single uint64_t result");
    }
    return static_cast<typename decltype(numeric_of<T>())::type>(value);
}

template <> struct shipped<bool> : traits {
    static std::string name(usage) {
        return "bool";
    }
    static bool read(zhit_call *call, int index) {
        return zhit_bool(call, index) != 0;
    }
    template <class How> static void write(zhit_call *call, bool value) {
        zhit_return_bool(call, value);
    }
};

template <class T> struct shipped<T, std::enable_if_t<is_number<T>>> : traits {
    static std::string name([[maybe_unused]] usage use) {
        if constexpr (std::numeric_limits<T>::digits != std::numeric_limits<decltype(widen(T()))>::digits) {
            if (use.is_exact) {
                return range_of<T>("..");
            }
        }
        return numeric_of<T>().name;
    }
    static T read(zhit_call *call, int index) {
        return narrow<T>(call, index, numeric_of<T>().read(call, index));
    }
    template <class How> static void write(zhit_call *call, T value) {
        if constexpr (std::is_floating_point_v<T>) {
            zhit_return_double(call, static_cast<double>(value));
        } else if (exceeds_int64(value) && call->depth == 0) {
            zhitm_return_above_int64_(call, static_cast<uint64_t>(value));
        } else {
            zhit_return_int64(call, widen(value));
        }
    }
};

/** Without server.enumeration, an enum is a number, and only a result. */
template <class T> struct shipped<T, std::enable_if_t<std::is_enum_v<T>>> : traits {
    using Number = std::underlying_type_t<T>;

    static std::string name(usage use) {
        if (registered<T>().kind != registration::none) {
            return registered<T>().name;
        }
        if (use.role == usage::parameter) {
            refuse("a caller could pass any number as the enum @; list its values with server.enumeration",
                   cpp_name(spelling<T>()));
        }
        return numeric_of<Number>().name;
    }
    static T read(zhit_call *call, int index) {
        using Checked = std::conditional_t<sizeof(Number) < sizeof(int64_t), Number, int64_t>;
        return static_cast<T>(narrow<Checked>(call, index, zhit_enum(call, index))); /* the flag ~0 has 64 bits */
    }
    template <class How> static void write(zhit_call *call, T value) {
        if (registered<T>().kind == registration::none) {
            zhit_return_int64(call, widen(static_cast<Number>(value)));
        } else {
            zhit_return_enum(call, registered<T>().name.c_str(), static_cast<int64_t>(value));
        }
    }
};

} // namespace zhit::detail
