/*
 * Each type has one converter, with these functions:
 *
 *     std::string name(usage)              its type in a signature; it may stop the start
 *     T read(call, index)                  makes a value from a checked argument
 *     void write<How>(call, value)         returns a value
 *
 * Sets, paths and times are recognised by their members. Their headers would slow each build down, and their names
 * could clash with those of a server that has `using namespace std`.
 */

namespace zhit {

/**
 * Lets a type of yours travel as another type, also within lists and records. Write it before the bindings. If the type
 * travels in only one direction, omit the other function.
 *
 *     template <> struct zhit::convert<QString> {
 *         static std::string to_page(const QString &text) { return text.toStdString(); }
 *         static QString from_page(const std::string &text) { return QString::fromStdString(text); }
 *     };
 */
template <class T, class = void> struct convert {
    using is_missing = void;
};

} // namespace zhit

namespace zhit::detail {

/** How to write a result. `Owner` is owned_t, borrowed_t or void. */
template <class Owner, bool AsBytes> struct how {
    using owner = Owner;
    static constexpr bool as_bytes = AsBytes;
    static constexpr bool takes_bulk = true; /* large vectors and strings of an rvalue move */
};

template <class How> struct leaving_bulk : How {
    static constexpr bool takes_bulk = false;
};

/** A result T && is no temporary, so its owner may still use it. */
template <class R, class How> using how_for = std::conditional_t<std::is_rvalue_reference_v<R>, leaving_bulk<How>, How>;

template <class... Options>
using how_with = how<std::conditional_t<is_any<borrowed_t, Options...>, borrowed_t,
                                        std::conditional_t<is_any<owned_t, Options...>, owned_t, void>>,
                     is_any<as_bytes_t, Options...>>;

/** The base of all converters. */
struct traits {
    static constexpr bool is_own = false;      /* the user may register it. It also has `read_copy` */
    static constexpr bool is_value = true;     /* it travels in both directions without an option */
    static constexpr bool is_view = false;     /* an argument points to something that may end with the call */
    static constexpr bool is_writable = false; /* it is or contains a view whose items are not const */
    static constexpr bool is_nullable = false; /* it can have the default null */
    static constexpr bool is_keepable = false; /* it points to objects of handles */
    static constexpr bool is_bulk = false;     /* a temporary one is sent from its own memory */
    static constexpr bool takes_over = false;  /* reading it takes objects away from the page */
};

template <class T, class = void> struct shipped;
template <class T> struct custom;

template <class T, class = void> constexpr bool is_custom = true;
template <class T> inline constexpr bool is_custom<T, typename convert<T>::is_missing> = false;

template <class T> using converter = std::conditional_t<is_custom<plain<T>>, custom<plain<T>>, shipped<plain<T>>>;

/** The traits of a type that contains these. */
template <class... Items> struct traits_of : traits {
    static constexpr bool is_value = (converter<Items>::is_value && ...);
    static constexpr bool is_view = (converter<Items>::is_view || ...);
    static constexpr bool is_writable = (converter<Items>::is_writable || ...);
    static constexpr bool is_bulk = (converter<Items>::is_bulk && ...);
    static constexpr bool takes_over = (converter<Items>::takes_over || ...);
};

/** It is quicker to copy fewer bytes than to keep their memory. */
inline constexpr size_t bulk_bytes = 16384;

/** A temporary ends before the reply. If it may own bulk, a borrowed view may point into it, and must be copied. */
template <class T> void note_temporary(zhit_call *call, [[maybe_unused]] const T &value) {
    if constexpr (std::is_same_v<T, std::string>) {
        call->has_temporaries |= value.size() >= bulk_bytes;
    } else {
        call->has_temporaries |= !std::is_trivially_destructible_v<T> || sizeof(T) >= bulk_bytes;
    }
}

template <class Whole> bool is_part_of(const Whole &whole, const volatile void *part) {
    return reinterpret_cast<uintptr_t>(part) - reinterpret_cast<uintptr_t>(std::addressof(whole)) < sizeof(Whole);
}

/** An item moves only if its container does. */
template <class How, class Container, class Item> void write_item(zhit_call *call, Item &item) {
    converter<Item>::template write<How>(
        call, static_cast<std::conditional_t<std::is_reference_v<Container>, Item &, Item &&>>(item));
}

/** Reads into a field, which may be an array of C. */
template <class How, class T> void assign(zhit_call *call, int index, T &target) {
    if constexpr (std::is_array_v<T>) {
        converter<T>::template fill<How>(call, index, target);
    } else {
        target = converter<T>::read(call, index);
    }
}

template <> struct shipped<void> : traits {
    static std::string name(usage) {
        return "void";
    }
};

} // namespace zhit::detail
