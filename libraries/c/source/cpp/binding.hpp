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
