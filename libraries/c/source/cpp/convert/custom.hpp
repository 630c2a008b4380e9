/* The converter of a type that has a zhit::convert. A missing direction stops the start, because records have both. */

namespace zhit::detail {

template <class R, class P> P only_parameter(R (*)(P));

template <class T, class = void> struct passed_as {
    using type = void;
};
template <class T> struct passed_as<T, std::void_t<decltype(detail::only_parameter(&convert<T>::from_page))>> {
    using type = decltype(detail::only_parameter(&convert<T>::from_page));
};

template <class T, class = void> struct returned_as {
    using type = void;
};
template <class T> struct returned_as<T, std::void_t<decltype(convert<T>::to_page(std::declval<const T &>()))>> {
    using type = decltype(convert<T>::to_page(std::declval<const T &>()));
};

template <class T> struct custom : traits_of<typename passed_as<T>::type, typename returned_as<T>::type> {
    using Passed = typename passed_as<T>::type;
    using Returned = typename returned_as<T>::type;
    static constexpr bool is_view = std::is_pointer_v<T> || converter<Passed>::is_view;
    static constexpr bool is_writable = false; /* from_page may copy the items */
    static constexpr bool is_keepable = converter<Passed>::is_keepable;
    static constexpr bool takes_over = converter<Passed>::takes_over;

    [[noreturn]] static void lacks(bool is_passed) {
        refuse(is_passed ? "zhit::convert<@> lacks from_page; add one static function with one parameter"
                         : "zhit::convert<@> lacks to_page; add a static function that takes a const &",
               cpp_name(spelling<T>()));
    }
    static std::string name(usage use) {
        bool is_passed = use.role == usage::parameter || (use.role == usage::field && !std::is_void_v<Passed>);
        if (is_passed ? std::is_void_v<Passed> : std::is_void_v<Returned>) {
            lacks(is_passed);
        }
        use.may_be_null &= !is_passed; /* from_page may not expect null */
        return is_passed ? converter<Passed>::name(use) : converter<Returned>::name(use);
    }
    static T read([[maybe_unused]] zhit_call *call, [[maybe_unused]] int index) {
        if constexpr (std::is_void_v<Passed>) {
            lacks(true);
        } else if constexpr (std::is_lvalue_reference_v<Passed> &&
                             !std::is_trivially_destructible_v<argument<Passed>>) {
            auto *held = new argument<Passed>(call, index); /* the value may point into it */
            zhit_defer(call, detail::destroy<argument<Passed>>, held);
            throw_if_failed(call);
            return convert<T>::from_page(held->get());
        } else {
            return convert<T>::from_page(argument<Passed>(call, index).get());
        }
    }
    template <class How, class V> static void write([[maybe_unused]] zhit_call *call, [[maybe_unused]] V &&value) {
        if constexpr (std::is_void_v<Returned>) {
            lacks(false);
        } else if constexpr (!std::is_reference_v<V> && How::takes_bulk &&
                             std::is_same_v<typename How::owner, borrowed_t>) {
            detail::note_temporary(call, value);
            Returned result = convert<T>::to_page(value);
            if (detail::is_part_of(value, detail::lent_object(std::forward<Returned>(result)))) {
                throw error("InvalidBinding",
                            "cannot borrow an object: it is a part of a temporary; return a copy from to_page");
            }
            converter<Returned>::template write<How>(call, std::forward<Returned>(result));
        } else {
            converter<Returned>::template write<How>(call, convert<T>::to_page(value));
        }
    }
};

} // namespace zhit::detail
