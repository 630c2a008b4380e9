/* Holds the arguments during a call. */

namespace zhit::detail {

/** What the start must know about a parameter. */
struct parameter_facts {
    std::string (*type)(usage); /* null: the page does not pass it */
    bool is_nullable;
    bool (*refers)(); /* whether it refers to the object of a handle */
};

template <bool Answer> bool always() {
    return Answer;
}

template <class P> struct passed_value {
    static constexpr int count = 1; /* of the page's arguments */
    static constexpr bool is_keepable = converter<P>::is_keepable;
    static constexpr parameter_facts facts = {converter<P>::name, converter<P>::is_nullable, always<is_keepable>};
};

/** Holds the argument of the parameter type P. */
template <class P, class = void> struct argument : passed_value<P> {
    static_assert(!std::is_same_v<P, plain<P> &>, "zhit: the caller would not see a change of this reference; write "
                                                  "const &, or a lambda that returns the out-parameter");
    plain<P> value;

    argument(zhit_call *call, int index) : value(converter<P>::read(call, index)) {
        if constexpr (!converter<P>::is_keepable) {
            detail::note_temporary(call, value);
        }
    }
    P &&get() {
        return static_cast<P &&>(value);
    }
};

template <class Item, size_t Length> struct argument<const Item (&)[Length]> : passed_value<Item[Length]> {
    Item value[Length]{};

    argument(zhit_call *call, int index) {
        detail::assign<how_with<>>(call, index, value);
        detail::note_temporary(call, value);
    }
    const auto &get() {
        return value;
    }
};

/** The page loses its objects only after all other arguments have passed their checks. */
template <class P> struct argument<P, std::enable_if_t<converter<P>::takes_over>> : passed_value<P> {
    static_assert(!std::is_lvalue_reference_v<P>,
                  "zhit: the call would destroy the object of this std::unique_ptr; take a reference to the object");
    zhit_call *call;
    int index;

    argument(zhit_call *running, int position) : call(running), index(position) {
    }
    plain<P> get() {
        return converter<P>::read(call, index);
    }
};

/** A reference to the object of a handle, or to a copy. */
template <class T> struct argument<T &, std::enable_if_t<converter<T>::is_own>> {
    static bool refers() {
        return registered<plain<T>>().kind == registration::handle;
    }
    static std::string type(usage use) {
        return std::is_const_v<T> ? converter<T>::name(use) : handle_name(registered<plain<T>>());
    }
    static constexpr int count = 1;
    static constexpr bool is_keepable = true;
    static constexpr parameter_facts facts = {type, false, refers};
    static constexpr bool may_be_copy = std::is_const_v<T> && converter<T>::may_be_copy;
    std::conditional_t<may_be_copy, copy_of<plain<T>>, bool> copy{};
    T *object = nullptr;

    argument(zhit_call *call, int index) {
        if (refers()) {
            object = object_at<T>(call, index);
        } else if constexpr (may_be_copy) {
            object = converter<T>::read_copy(call, index, copy);
            detail::note_temporary(call, *object);
        }
    }
    T &get() {
        return *object;
    }
};

/** A parameter that has no name in the binding. */
struct not_passed {
    static constexpr int count = 0;
    static constexpr parameter_facts facts = {nullptr, false, always<false>};
};

template <> struct argument<zhit_call *> : not_passed {
    zhit_call *value;

    argument(zhit_call *call, int) : value(call) {
    }
    zhit_call *get() {
        return value;
    }
};

/** An argument of zhit::keep. A handle is kept as an object, and any other value with the memory of the call. */
template <class P> struct kept_argument {
    std::optional<argument<P>> handles;
    argument<P> *held;

    kept_argument(zhit_call *call, int index) {
        if (argument<P>::facts.refers()) {
            held = &handles.emplace(call, index);
            return;
        }
        held = new argument<P>(call, index);
        zhit_defer(call, detail::destroy<argument<P>>, held);
        zhit_keep_memory(call);
        throw_if_failed(call);
    }
    decltype(auto) get() {
        return held->get();
    }
};

/** The compiler's messages show this, so they name the position of a parameter, from 0. */
template <size_t Position, class Type, bool IsKept> struct parameter {
    std::conditional_t<IsKept, kept_argument<Type>, argument<Type>> held;
};

template <class... P> constexpr int index_at(size_t position) {
    constexpr int counts[] = {argument<P>::count..., 0};
    int index = 0;
    while (position > 0) {
        index += counts[--position];
    }
    return index;
}

/** `Kept` has a bit for each argument of zhit::keep. */
template <uint64_t Kept, size_t Position, class Type, class... P>
using parameter_of = parameter<Position, Type, (Kept >> index_at<P...>(Position) % 64 & argument<Type>::count) != 0>;

template <uint64_t Kept, class Positions, class... P> struct argument_list;

/** Reads the arguments from left to right. */
template <uint64_t Kept, size_t... Index, class... P>
struct argument_list<Kept, std::index_sequence<Index...>, P...> : parameter_of<Kept, Index, P, P...>... {
    explicit argument_list([[maybe_unused]] zhit_call *call)
        : parameter_of<Kept, Index, P, P...>{{call, std::integral_constant<int, index_at<P...>(Index)>::value}}... {
    }
    template <class F> decltype(auto) pass_to(F &&function) {
        return function(static_cast<parameter_of<Kept, Index, P, P...> &>(*this).held.get()...);
    }
};

template <uint64_t Kept, class... P> using arguments = argument_list<Kept, std::index_sequence_for<P...>, P...>;

} // namespace zhit::detail
