/* Makes a generator from a function that returns a range, or from two that return its ends. */

namespace zhit::detail {

template <class Range> auto begin_of(Range &range) {
    using std::begin;
    return begin(range);
}

template <class Range> auto end_of(Range &range) {
    using std::end;
    return end(range);
}

template <class T, class = void> constexpr bool has_const_begin = false;
template <class T>
inline constexpr bool has_const_begin<T, std::void_t<decltype(std::declval<const T &>().begin())>> = true;

template <class First, class Last> struct ends {
    First first;
    Last last;

    First begin() {
        return std::move(first);
    }
    Last end() {
        return std::move(last);
    }
};

/** The state of a generator. It keeps the arguments, because the range may point to them. */
template <class Set, class How, class Range, class... P> struct walk {
    arguments<P...> values;
    Range range;
    decltype(detail::begin_of(range)) at;
    decltype(detail::end_of(range)) last;
    bool has_begun = false;

    template <class Start>
    walk(zhit_call *call, Start start)
        : values(call), range(values.pass_to(start)), at(detail::begin_of(range)), last(detail::end_of(range)) {
    }

    /** Without zhit::borrowed, the page gets a copy of the item. */
    decltype(auto) item() {
        if constexpr (Set::template has<iterators_t>) {
            return decltype(at)(at);
        } else if constexpr (std::is_same_v<decltype(*at), std::vector<bool>::reference>) {
            return static_cast<bool>(*at);
        } else if constexpr (std::is_lvalue_reference_v<decltype(*at)> && !Set::template has<borrowed_t>) {
            return std::as_const(*at);
        } else {
            return *at;
        }
    }

    static int step(zhit_call *call, void *state) {
        walk &self = *static_cast<walk *>(state);
        if (std::exchange(self.has_begun, true)) {
            ++self.at;
        }
        if (!(self.at != self.last)) {
            return 0;
        }
        Set::before_result(call);
        converter<decltype(self.item())>::template write<How>(call, self.item());
        return 1;
    }
};

/** `start` gets the call and the arguments, and returns the range. */
template <class Self, bool Changes, class... Options, class... P, class Start>
binding bind_walk(const std::string &text, shape<void, P...>, Start start) {
    static_assert(!(is_any<P, std::istream &, std::ostream &, zhit_call *> || ...),
                  "zhit: a generator outlives its call, so it has no stream and no zhit_call *; take bytes");
    using Set = option_set<Self, Options...>;
    using Walk = walk<Set, how_with<Options...>, std::invoke_result_t<const Start &, zhit_call *, P...>, P...>;
    auto run = [](zhit_call *call, const void *stored) {
        Set::template before_arguments<Changes, P...>(call);
        auto *state = new Walk(call, [&](auto &&...values) -> decltype(auto) {
            Set::before_function(call);
            return (*static_cast<const Start *>(stored))(call, std::forward<decltype(values)>(values)...);
        });
        zhit_return_generator(call, state, Walk::step, detail::destroy<Walk>);
    };
    return {text, &Set::template facts<true, decltype(std::declval<Walk &>().item()), P...>, run,
            detail::erase(std::move(start))};
}

template <class Self, class R, class... P, class F, class... Options,
          std::enable_if_t<(std::is_base_of_v<option, Options> && ...), int> = 0>
binding bind_generator(const std::string &text, shape<R, P...>, F range, Options...) {
    auto start = [range](zhit_call *call, auto &&...values) -> R {
        return detail::invoke<Self>(call, range, std::forward<decltype(values)>(values)...);
    };
    return detail::bind_walk<Self, changes<Self, F, P...>, Options...>(text, shape<void, P...>(), start);
}

template <class R, class... P> constexpr bool has_parameters(shape<R, P...>) {
    return sizeof...(P) > 0;
}

/** `end` takes the same arguments as `begin`, or none. */
template <class Self, class R, class... P, class F, class End, class... Options,
          std::enable_if_t<!std::is_base_of_v<option, End>, int> = 0>
binding bind_generator(const std::string &text, shape<R, P...>, F begin, End end, Options...) {
    auto start = [begin, end](zhit_call *call, auto &&...values) {
        auto first = detail::invoke<Self>(call, begin, values...);
        if constexpr (detail::has_parameters(decltype(passed_shape<Self, End>())())) {
            auto last = detail::invoke<Self>(call, end, values...);
            return ends<decltype(first), decltype(last)>{std::move(first), std::move(last)};
        } else {
            auto last = detail::invoke<Self>(call, end);
            return ends<decltype(first), decltype(last)>{std::move(first), std::move(last)};
        }
    };
    return detail::bind_walk<Self, changes<Self, F, P...>, Options...>(text, shape<void, P...>(), start);
}

} // namespace zhit::detail
