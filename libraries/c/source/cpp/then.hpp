/* Checks or converts the result of a function, without repeating its parameters. */

namespace zhit::detail {

/** What zhit::then returns. `ReusesFirst` says that the first argument is still needed after the function has run. */
template <class Lambda, bool ReusesFirst> struct chained : Lambda {
    uintptr_t function_id;
};

template <class Lambda, bool ReusesFirst> uintptr_t id_of(const chained<Lambda, ReusesFirst> &chain) {
    return chain.function_id;
}

template <class F> constexpr bool reuses_first = false;
template <class Lambda> inline constexpr bool reuses_first<chained<Lambda, true>> = true;

/** The chain's result. A reference might point to the temporary R, unless it names an object that R refers to. */
template <class R, class Last>
using chain_result =
    std::conditional_t<(std::is_reference_v<R> || std::is_pointer_v<R>) && std::is_class_v<plain<Last>>, Last,
                       plain<Last>>;

template <class R, class First, class... P, class F, class After>
auto chain_with_first(shape<R, First, P...>, F function, After after) {
    using Last = std::invoke_result_t<const After &, R, First &>;
    auto both = [function, after](First first, P... rest) -> chain_result<R, Last> {
        return std::invoke(after, std::invoke(function, first, std::forward<P>(rest)...), first);
    };
    return chained<decltype(both), true>{both, detail::id_of(function)};
}

template <class Shape, class After> constexpr bool takes_first = false;
template <class R, class First, class... P, class After>
inline constexpr bool takes_first<shape<R, First, P...>, After> = std::is_invocable_v<const After &, R, First &>;

template <class R, class... P, class F, class After> auto chain(shape<R, P...>, F function, After after) {
    if constexpr (std::is_invocable_v<const After &, R>) {
        auto both = [function, after](P... values) -> chain_result<R, std::invoke_result_t<const After &, R>> {
            return std::invoke(after, std::invoke(function, std::forward<P>(values)...));
        };
        return chained<decltype(both), reuses_first<F>>{both, detail::id_of(function)};
    } else if constexpr (takes_first<shape<R, P...>, After>) {
        return detail::chain_with_first(shape<R, P...>(), function, after);
    } else {
        static_assert(never<After>, "zhit: the second function of zhit::then must take the result of the first, and "
                                    "may also take its first argument");
        return rejected();
    }
}

template <class Shape> constexpr bool has_result = false;
template <class R, class... P> inline constexpr bool has_result<shape<R, P...>> = !std::is_void_v<R>;

/** It ignores the second function, because trying a generic lambda that is meant for another `then` may not compile. */
template <class F, class... Empty>
using if_chainable =
    std::enable_if_t<has_result<decltype(detail::shape_of(std::declval<F>()))> && sizeof...(Empty) == 0, int>;

/** A parameter for a function that cannot be chained. The conversion lets the compiler name the remedy. */
struct unchainable {
    template <class F> unchainable(F) {
        detail::passed_shape<void, F>();
        static_assert(!has_shape<F>, "zhit: zhit::then takes two functions, and passes the result of the first to the "
                                     "second; if there is no result, write a lambda");
    }
};

/*
 * An application may have its own `then`, and a call of that must never reach ours, which would only build a chain and
 * run nothing. Ours matches more closely than a parameter such as std::function, so it has a twin that makes such a
 * call ambiguous. `using namespace zhit` sees both, the name zhit::then stops at the first namespace that has one, and
 * argument-dependent lookup sees neither, because it ignores using-directives.
 */
namespace unqualified {
template <class F, class After, class... Empty, if_chainable<F, Empty...> = 0>
rejected then(F, After, Empty...); /* write zhit::then, or ::then for your own */
} // namespace unqualified

namespace qualified {
using namespace unqualified;

/**
 * Passes the result of `function` to `after`, and returns what that returns: zhit::then(sqlite3_reset, check). `after`
 * can throw for a status code or null, or copy and free a string. If it has two parameters, it also gets the first
 * argument of `function`, which is usually the handle.
 *
 * `Empty` never has a type. It lets an application's own template `then` win under `using namespace zhit`.
 */
template <class F, class After, class... Empty, if_chainable<F, Empty...> = 0>
auto then(F function, After after, Empty...) {
    return detail::chain(detail::passed_shape<void, F>(), function, after);
}

/* This is the worst possible match, so an application's own `then` wins under `using namespace zhit`. */
template <class = void> rejected then(unchainable, ...);
} // namespace qualified

} // namespace zhit::detail

namespace zhit {
using namespace detail::qualified;
} // namespace zhit
