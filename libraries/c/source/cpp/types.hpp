/* Sorts the types of C++, and names them for signatures. */

namespace zhit::detail {

template <class T> using plain = std::remove_cv_t<std::remove_reference_t<T>>;
template <class T, class... Others> constexpr bool is_any = (std::is_same_v<T, Others> || ...);
template <class T> constexpr bool never = false;

template <template <class...> class Template, class T> constexpr bool is_a = false;
template <template <class...> class Template, class... Parts>
inline constexpr bool is_a<Template, Template<Parts...>> = true;
template <class T> constexpr bool is_array = false;
template <class T, size_t Length> inline constexpr bool is_array<std::array<T, Length>> = true;

template <class T> constexpr bool is_text = is_any<T, std::string, std::string_view, const char *>;
template <class T> constexpr bool is_bytes = is_any<T, std::vector<char>, std::vector<std::byte>>;
template <class T> constexpr bool is_list = is_a<std::vector, T> || is_array<T>;
template <class T> constexpr bool is_map = is_a<std::map, T> || is_a<std::unordered_map, T>;
template <class T> constexpr bool is_smart = is_a<std::unique_ptr, T> || is_a<std::shared_ptr, T>;
template <class T>
constexpr bool is_number = (std::is_integral_v<T> && !std::is_same_v<T, bool> &&
                            std::numeric_limits<std::conditional_t<std::is_integral_v<T>, T, int>>::digits <= 64) ||
                           is_any<T, float, double>;

/** Whether the user may register it as a type or record. */
template <class T>
constexpr bool is_own =
    std::is_class_v<T> && !is_text<T> && !is_list<T> && !is_map<T> && !is_smart<T> && !is_a<std::optional, T> &&
    !is_a<std::pair, T> && !is_a<std::tuple, T> && !is_a<std::function, T>;

/** The functions of zhit_methods.h for one kind of number. */
template <class T> struct numeric {
    using type = T;
    const char *name;
    T (*read)(zhit_call *, int);
    T *(*read_array)(zhit_call *, int);
    void (*write_array)(zhit_call *, const T *, size_t);
};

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
        return numeric<int>{"int", zhit_int, zhit_ints, zhit_return_ints};
    } else {
        return numeric<int64_t>{"int64", zhit_int64, zhit_int64s, zhit_return_int64s};
    }
}

struct field {
    std::string name;
    std::string (*type)();
    std::function<void(zhit_call *, int, void *)> read;
    std::function<void(zhit_call *, const void *)> write;
};

struct registration {
    std::string name; /* empty: the class is not registered */
    bool is_record = false;
    std::vector<field> fields;
};

template <class T> registration &registered() {
    static registration entry;
    return entry;
}

/** Stops the start. The compiler cannot know which classes are registered. */
inline void require(bool condition, const std::string &problem) {
    if (!condition) {
        throw std::invalid_argument(problem);
    }
}

template <class T> std::string class_name() {
    require(!registered<T>().name.empty(),
            "it has an unknown class; register each with server.type<T>(name) or server.record<T>(name)");
    return registered<T>().name;
}

template <class T> std::string handle_name() {
    static_assert(is_own<T>, "zhit: a pointer must point to a registered class; write a lambda that uses std::vector "
                             "for an array, and returns an out-parameter");
    require(!registered<T>().is_record, "the record " + class_name<T>() + " is copied; pass it by value or as const &");
    return class_name<T>();
}

template <class T, bool IsResult> std::string type_name() {
    if constexpr (is_any<T, void, bool>) {
        return std::is_void_v<T> ? "void" : "bool";
    } else if constexpr (is_number<T>) {
        return numeric_of<T>().name;
    } else if constexpr (std::is_enum_v<T>) {
        static_assert(
            IsResult,
            "zhit: a page could pass any number as an enum; write a lambda that takes an int or text, and checks it");
        return numeric_of<std::underlying_type_t<T>>().name;
    } else if constexpr (is_text<T>) {
        return IsResult && std::is_pointer_v<T> ? "text?" : "text";
    } else if constexpr (is_bytes<T>) {
        return "bytes";
    } else if constexpr (is_array<T>) {
        return type_name<typename T::value_type, IsResult>() + "[" + std::to_string(std::tuple_size_v<T>) + "]";
    } else if constexpr (is_list<T> || is_a<std::optional, T>) {
        return type_name<typename T::value_type, IsResult>() + (is_list<T> ? "[]" : "?");
    } else if constexpr (is_map<T>) {
        static_assert(std::is_same_v<typename T::key_type, std::string>,
                      "zhit: the keys of a map must be std::string; otherwise write a std::vector of records");
        return "map<" + type_name<typename T::mapped_type, IsResult>() + ">";
    } else if constexpr (is_smart<T> || std::is_pointer_v<T>) {
        return handle_name<plain<typename std::pointer_traits<T>::element_type>>() + (IsResult ? "?" : "");
    } else {
        static_assert(is_own<T>, "zhit: this type cannot travel; write a lambda that converts it to a record, a "
                                 "std::vector, text or a number");
        return class_name<T>();
    }
}

inline void throw_if_failed(zhit_call *call) {
    if (zhit_has_failed(call)) {
        throw std::runtime_error("the call has failed"); /* the page gets the first error */
    }
}

} // namespace zhit::detail
