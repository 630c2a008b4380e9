/* In zhit's repository, edit libraries/c/source/cpp/. libraries/join writes zhit.hpp from it. */

/*
 * zhit.hpp: serves functions and classes of C++17. Copy this file, zhit_methods.h and zhit.h into your program.
 * On Linux, compile with -pthread. On Windows, link with -lws2_32.
 *
 *     int main() {
 *         zhit::server server;
 *         server.function("add(a, b)", [](double a, double b) { return a + b; });
 *         return server.serve();
 *     }
 *
 * Start it with `zhit serve --listen page.sock -- ./server`. The class `server` is at the end of this file.
 */
#ifndef ZHIT_HPP
#define ZHIT_HPP

#include "zhit_methods.h"

#include <array>
#include <cstddef>
#include <functional>
#include <istream>
#include <limits>
#include <map>
#include <memory>
#include <optional>
#include <ostream>
#include <stdexcept>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <unordered_map>
#include <utility>
#include <vector>

/* ======== options.hpp ======== */

/* Options follow the function of a binding: method("page(index)", &document::create_page, zhit::owned). */

namespace zhit {

/** The result is a raw pointer, which zhit must delete. */
inline constexpr struct owned_t {
} owned;

/** The result points into the method's object, or else into the first handle among the arguments. */
inline constexpr struct borrowed_t {
} borrowed;

/** The result needs neither the method's object nor the arguments, so it does not keep them alive. */
inline constexpr struct independent_t {
} independent;

/** The method makes the children of its object invalid, as `clear` does. They are destroyed before it runs. */
inline constexpr struct destroys_children_t {
} destroys_children;

template <int Index> struct keep_t {};

/** The method's object stores the handle with this index, from 0, or all handles of this list. */
template <int Index> inline constexpr keep_t<Index> keep{};

/** Throw it to fail a call with a name of your own. Other exceptions have the name CppException. */
struct error : std::runtime_error {
    error(std::string error_name, const std::string &message)
        : std::runtime_error(message), name(std::move(error_name)) {
    }
    std::string name;
};

} // namespace zhit

/* ======== types.hpp ======== */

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

/* ======== arguments.hpp ======== */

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

/* ======== results.hpp ======== */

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

/* ======== streams.hpp ======== */

/* A parameter std::istream & reads the page's stream, and std::ostream & sends pieces. Both throw if they are cut. */

namespace zhit::detail {

inline constexpr size_t piece_bytes = 65536;

/** A seek fails the call, because a library that ignores its result would read or write wrong bytes. */
struct sequential : std::streambuf {
    zhit_call *call;

    explicit sequential(zhit_call *running) : call(running) {
    }
    pos_type seekoff(off_type offset, std::ios::seekdir from, std::ios::openmode mode) override {
        return offset == 0 && from == std::ios::cur ? pos_type(-1) : seekpos(offset, mode);
    }
    pos_type seekpos(pos_type, std::ios::openmode) override {
        zhit_raise(call, "NotSeekable", "cannot seek in the stream of a page; give the library a std::stringstream");
        throw_if_failed(call);
        return -1;
    }
};

template <> struct argument<std::istream &> : sequential {
    static constexpr int count = 1;
    std::vector<char> piece;
    std::istream stream;

    argument(zhit_call *running, int) : sequential(running), piece(piece_bytes), stream(this) {
        stream.exceptions(std::ios::badbit);
    }
    static std::string type() {
        return "stream";
    }
    std::istream &get() {
        return stream;
    }
    int_type underflow() override {
        ssize_t length = zhit_receive(call, piece.data(), piece.size());
        throw_if_failed(call);
        setg(piece.data(), piece.data(), piece.data() + length);
        return length > 0 ? traits_type::to_int_type(piece[0]) : traits_type::eof();
    }
};

template <> struct argument<std::ostream &> : sequential {
    static constexpr int count = 0;
    std::vector<char> piece;
    std::ostream stream;

    argument(zhit_call *running, int) : sequential(running), piece(piece_bytes), stream(this) {
        stream.exceptions(std::ios::badbit);
        setp(piece.data(), piece.data() + piece.size());
    }
    ~argument() override {
        argument::sync();
    }
    static std::string type() {
        return "";
    }
    std::ostream &get() {
        return stream;
    }
    int sync() override {
        auto length = static_cast<size_t>(pptr() - pbase());
        setp(pbase(), epptr());
        return zhit_send(call, pbase(), length);
    }
    int_type overflow(int_type next) override {
        if (sync() != 0) {
            return traits_type::eof();
        }
        return next == traits_type::eof() ? 0 : sputc(traits_type::to_char_type(next));
    }
};

} // namespace zhit::detail

namespace zhit {

/** Reads the rest of a stream. It throws the error TooLarge if that has more than `most` bytes. */
inline std::vector<char> read_all(std::istream &stream, size_t most = ZHIT_BODY_MAX) {
    std::vector<char> bytes;
    while (stream) {
        size_t length = bytes.size();
        bytes.resize(length + detail::piece_bytes);
        stream.read(bytes.data() + length, detail::piece_bytes);
        bytes.resize(length + static_cast<size_t>(stream.gcount()));
        if (bytes.size() > most) {
            throw error("TooLarge", "cannot read the stream: it has more than " + std::to_string(most) + " bytes");
        }
    }
    return bytes;
}

} // namespace zhit

/* ======== binding.hpp ======== */

/* Makes a signature and a method from a function. `Self` is the class of a method, or void. */

namespace zhit::detail {

struct binding {
    std::string text; /* such as "Doc.page(index)" */
    std::string (*signature)(const std::string &text);
    std::function<void(zhit_call *)> run;
};

template <class Result, class... P> struct shape {};

template <class R, class... P> shape<R, P...> shape_of(R (*)(P...));
template <class R, class C, class... P> shape<R, C &, P...> shape_of(R (C::*)(P...));
template <class R, class C, class... P> shape<R, C &, P...> shape_of(R (C::*)(P...) const);
template <class R, class C, class... P> shape<R, C &, P...> shape_of(R (C::*)(P...) &);
template <class R, class C, class... P> shape<R, C &, P...> shape_of(R (C::*)(P...) const &);
template <class R, class First, class... P> shape<R, P...> without_first(shape<R, First, P...>);
template <class R> shape<R> without_first(shape<R>);
template <class F> auto shape_of(const F &) -> decltype(detail::without_first(detail::shape_of(&F::operator())));

template <class F, class = void> constexpr bool has_shape = false;
template <class F>
inline constexpr bool has_shape<F, std::void_t<decltype(detail::shape_of(std::declval<F>()))>> = true;

/** Writes each type before the name of its parameter. It skips empty types. */
inline std::string with_types(const std::string &text, const std::vector<std::string> &types) {
    const char *problem = "write one name for each parameter that the page passes, as in \"add(a, b)\"";
    size_t at = text.find('(');
    require(at != std::string::npos && text.back() == ')', problem);
    std::string signature = text.substr(0, at + 1);
    for (const std::string &type : types) {
        if (!type.empty()) {
            size_t start = text.find_first_not_of(' ', at + 1);
            at = text.find_first_of(",)[", start);
            require(at != std::string::npos && at > start && text[at] != '[', problem);
            signature += (signature.back() == '(' ? "" : ", ") + type + " " + text.substr(start, at - start);
        }
    }
    require(text.find_first_not_of("( ", at) == text.size() - 1, problem);
    return signature + ")";
}

template <class R, class... P> std::string signature_of(const std::string &text) {
    std::string result = " -> " + type_name<plain<R>, true>();
    bool may_return_more = (is_any<P, std::ostream &, zhit_call *> || ...);
    return with_types(text, {argument<P>::type()...}) + (may_return_more ? "" : result);
}

template <class P> constexpr bool is_keepable() {
    if constexpr (is_list<plain<P>> || is_a<std::optional, plain<P>>) {
        return is_keepable<typename plain<P>::value_type>();
    } else {
        return is_a<std::shared_ptr, plain<P>> || (std::is_reference_v<P> && is_own<plain<P>>) ||
               (std::is_pointer_v<P> && !is_text<P>);
    }
}

template <class T> void keep_handles(zhit_call *call, int index) {
    if constexpr (is_list<T>) {
        for (size_t i = 0; i < zhit_length(call, index); i++) {
            keep_handles<typename T::value_type>(call, zhit_item(call, index, i));
        }
    } else if constexpr (is_a<std::optional, T>) {
        keep_handles<typename T::value_type>(call, index);
    } else {
        zhit_keep(call, index);
        throw_if_failed(call);
    }
}

/** The parameters that a page passes. */
template <class... P>
using passed = decltype(std::tuple_cat(
    std::declval<std::conditional_t<argument<P>::count == 1, std::tuple<P>, std::tuple<>>>()...));

template <class... P, class Option> void check_keep(Option) {
}

/** Only the start shows whether a class is a record. */
template <class... P, int Index> void check_keep(keep_t<Index>) {
    if constexpr (size_t{Index} < std::tuple_size_v<passed<P...>>) {
        require(!registered<plain<std::tuple_element_t<size_t{Index}, passed<P...>>>>().is_record,
                "zhit::keep needs a handle, and a record lives only during its call; store a copy of it");
    }
}

template <class Self, class... P, class Option> void apply_keep(zhit_call *, Option) {
    static_assert(is_any<Option, owned_t, borrowed_t, independent_t, destroys_children_t>,
                  "zhit: unknown option; write zhit::owned, borrowed, independent, destroys_children or keep<INDEX>");
}

template <class Self, class... P, int Index> void apply_keep(zhit_call *call, keep_t<Index>) {
    using Passed = passed<P...>;
    static_assert(!std::is_void_v<Self> && size_t{Index} < std::tuple_size_v<Passed>,
                  "zhit: zhit::keep needs a method, and the index of one of its parameters, from 0");
    using Kept = std::tuple_element_t<size_t{Index}, Passed>;
    static_assert(is_keepable<Kept>(), "zhit: zhit::keep needs a pointer or reference to a handle; copy other values");
    keep_handles<plain<Kept>>(call, Index);
}

/** Reads the arguments from left to right, and passes them to `last`. */
template <class Last, class... Done> void with_arguments(zhit_call *, int, shape<void>, Last &last, Done &...done) {
    last(done.get()...);
}

template <class Next, class... P, class Last, class... Done>
void with_arguments(zhit_call *call, int index, shape<void, Next, P...>, Last &last, Done &...done) {
    argument<Next> next(call, index);
    detail::with_arguments(call, index + argument<Next>::count, shape<void, P...>(), last, done..., next);
}

template <class Self, class F, class... A>
decltype(auto) invoke([[maybe_unused]] zhit_call *call, const F &function, A &&...values) {
    if constexpr (std::is_void_v<Self>) {
        return function(std::forward<A>(values)...);
    } else if constexpr (std::is_invocable_v<const F &, Self &, A...>) {
        return std::invoke(function, *static_cast<Self *>(zhit_self(call)), std::forward<A>(values)...);
    } else {
        static_assert(std::is_invocable_v<const F &, Self *, A...>,
                      "zhit: a method needs its object; write a member function, or a reference to the class as the "
                      "first parameter");
        return function(static_cast<Self *>(zhit_self(call)), std::forward<A>(values)...);
    }
}

template <class Self, class... Options, class R, class... P, class F>
binding bind_shape(std::string text, shape<R, P...>, F function) {
    constexpr bool borrows = is_any<borrowed_t, Options...>;
    static_assert(!borrows || !(is_any<Options, owned_t, independent_t> || ...),
                  "zhit: a borrowed result needs its owner; remove zhit::owned and zhit::independent");
    static_assert(!is_any<destroys_children_t, Options...> || (!std::is_void_v<Self> && !(is_keepable<P>() || ...)),
                  "zhit: zhit::destroys_children needs a method without handles as parameters; take a zhit_call *, and "
                  "call zhit_destroy_children");
    using Owner =
        std::conditional_t<borrows, borrowed_t, std::conditional_t<is_any<owned_t, Options...>, owned_t, void>>;
    auto run = [function](zhit_call *call) {
        auto last = [&](auto &&...values) {
            if constexpr (is_any<destroys_children_t, Options...>) {
                zhit_destroy_children(call, registered<Self>().name.c_str(), zhit_self(call));
            }
            if constexpr (is_any<independent_t, Options...>) {
                zhit_no_parents(call);
            }
            if constexpr (std::is_void_v<R>) {
                detail::invoke<Self>(call, function, std::forward<decltype(values)>(values)...);
            } else {
                detail::write<Owner>(call,
                                     detail::invoke<Self>(call, function, std::forward<decltype(values)>(values)...));
            }
        };
        if constexpr (!std::is_void_v<Self>) {
            constexpr bool only_reads = std::is_invocable_v<const F &, const Self &, P...> ||
                                        std::is_invocable_v<const F &, const Self *, P...>;
            object_as<std::conditional_t<only_reads, const Self, Self>>(call, zhit_self(call));
        }
        (detail::apply_keep<Self, P...>(call, Options()), ...);
        detail::with_arguments(call, 0, shape<void, P...>(), last);
    };
    auto signature = [](const std::string &written) {
        (detail::check_keep<P...>(Options()), ...);
        return signature_of<R, P...>(written);
    };
    return {std::move(text), signature, run};
}

template <class Self, class... Options, class F> binding bind(const std::string &text, F function) {
    static_assert(has_shape<F>, "zhit: the parameters are unknown; write a function, or a lambda without auto");
    using Shape = decltype(detail::shape_of(function));
    using Passed = std::conditional_t<std::is_void_v<Self>, Shape, decltype(detail::without_first(Shape()))>;
    return detail::bind_shape<Self, Options...>(text, Passed(), std::move(function));
}

} // namespace zhit::detail

/* ======== server.hpp ======== */

namespace zhit {

/** The result of server::type. */
template <class T> struct type_builder {
    std::vector<detail::binding> &bindings;

    /** Like server::function, for a member function, or a function whose first parameter is the object. */
    template <class F, class... Options> type_builder method(const std::string &text, F function, Options...) {
        bindings.push_back(detail::bind<T, Options...>(detail::registered<T>().name + "." + text, std::move(function)));
        return *this;
    }
};

/** The result of server::record. */
template <class T> struct record_builder {
    template <class M, class Base> record_builder field(const std::string &name, M Base::*member) {
        detail::registered<T>().fields.push_back({name, detail::type_name<M, false>,
                                                  [member](zhit_call *call, int index, void *record) {
                                                      static_cast<T *>(record)->*member = detail::read<M>(call, index);
                                                  },
                                                  [member](zhit_call *call, const void *record) {
                                                      detail::write<void>(call,
                                                                          static_cast<const T *>(record)->*member);
                                                  }});
        return *this;
    }
};

/** A process has one server. Register its classes and functions in any order, and then call `serve`. */
class server {
  public:
    /** For `around`, `setup`, `broadcasts`, `exit_after_lost_ms` and so on. `serve` sets the other tables. */
    zhit_methods options{};

    /** `text` names the function and its parameters, such as "add(a, b)". */
    template <class F, class... Options> server &function(const std::string &text, F callable, Options...) {
        bindings.push_back(detail::bind<void, Options...>(text, std::move(callable)));
        return *this;
    }

    /** Objects of this class stay in the server, and pages get handles. */
    template <class T> type_builder<T> type(const std::string &name) {
        classes.push_back({&enter<T>(name, false), nullptr});
        if constexpr (std::is_destructible_v<T>) {
            classes.back().destroy = [](void *object) { std::default_delete<T>()(static_cast<T *>(object)); };
        }
        return {bindings};
    }

    /** Pages pass and get copies of the fields of this class. */
    template <class T> record_builder<T> record(const std::string &name) {
        static_assert(std::is_default_constructible_v<T>,
                      "zhit: a record needs a default constructor; write a struct for its fields, or use server.type");
        classes.push_back({&enter<T>(name, true), nullptr});
        return {};
    }

    /** Like zhit_serve_methods. If a binding is invalid, it prints the reason and returns 1. */
    int serve(const char *address = nullptr) {
        std::vector<std::string> texts;
        std::vector<zhit_type> types;
        std::vector<const char *> records;
        std::vector<zhit_method> methods;
        texts.reserve(classes.size() + bindings.size()); /* the tables point into it */
        try {
            for (const auto &[entry, destroy] : classes) {
                std::string &text = texts.emplace_back(entry->name);
                entry->is_record ? records.push_back((text += fields_of(*entry)).c_str())
                                 : types.push_back({text.c_str(), destroy});
            }
            for (const detail::binding &binding : bindings) {
                std::string &text = texts.emplace_back(binding.text);
                methods.push_back({(text = binding.signature(text)).c_str(), run});
            }
        } catch (const std::invalid_argument &problem) {
            fprintf(stderr, "cannot serve \"%s\": %s\n", texts.back().c_str(), problem.what());
            return 1;
        }
        types.emplace_back();
        records.emplace_back();
        methods.emplace_back();
        options.size = sizeof options;
        options.types = types.data();
        options.records = records.data();
        options.methods = methods.data();
        serving = this;
        return zhit_serve_methods(&options, address);
    }

  private:
    struct known_class {
        const detail::registration *entry;
        void (*destroy)(void *object);
    };

    static inline const server *serving = nullptr;
    std::vector<known_class> classes;
    std::vector<detail::binding> bindings;

    template <class T> static detail::registration &enter(const std::string &name, bool is_record) {
        static_assert(detail::is_own<T> && !std::is_const_v<T>,
                      "zhit: this type cannot be registered; wrap it in a struct");
        return detail::registered<T>() = {name, is_record, {}};
    }

    static std::string fields_of(const detail::registration &entry) {
        std::string text;
        for (const detail::field &field : entry.fields) {
            text += (text.empty() ? "" : ", ") + field.type() + " " + field.name;
        }
        return "(" + text + ")";
    }

    static void run(zhit_call *call) {
        try {
            serving->bindings[static_cast<size_t>(zhit_method_of(call) - serving->options.methods)].run(call);
        } catch (const error &raised) {
            zhit_raise(call, raised.name.c_str(), "%s", raised.what());
        }
    }
};

} // namespace zhit

#endif /* ZHIT_HPP */
