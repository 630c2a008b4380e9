/* The results of server.type, server.record and server.enumeration. */

namespace zhit {

template <class T> struct type_builder {
    std::vector<detail::binding> &bindings;

    /** Like server::function, for a member function, or a function whose first parameter is the object. */
    template <class F, class... Options> type_builder method(const std::string &text, F function, Options... options) {
        return add(detail::bind<T, Options...>(own(text), detail::passed_shape<T, F>(), std::move(function)),
                   options...);
    }

    /** Pages have no objects for classes, so this is a function of the server. */
    template <class F, class... Options>
    type_builder static_method(const std::string &text, F function, Options... options) {
        return add(detail::bind<void, Options...>(text, detail::passed_shape<void, F>(), std::move(function)),
                   options...);
    }

    /** A function of the server that calls the constructor with these parameters. */
    template <class... P, class... Options> type_builder constructor(const std::string &text, Options... options) {
        static_assert(std::is_constructible_v<T, P...> || std::is_aggregate_v<T>,
                      "zhit: this class has no such public constructor; list its parameters, as in constructor<int>");
        auto create = [](P... values) {
            if (detail::shares_itself<T> && detail::running_call) {
                zhitm_warn_once_(
                    detail::running_call->signature, ZHITM_NOT_SHARED_,
                    "creates its object with new, so shared_from_this fails and weak_from_this is empty; bind "
                    "a factory that returns std::make_shared, or std::make_unique if the object needs neither");
            }
            if constexpr (std::is_constructible_v<T, P...>) {
                return new T(std::forward<P>(values)...);
            } else {
                return new T{std::forward<P>(values)...};
            }
        };
        return static_method(text, create, owned, detail::constructs(), options...);
    }

    /**
     * Adds the method NAME(), and set_NAME(value) unless the field is const or zhit::read_only. If the field is an
     * object or points to one, the page borrows that. It gets a copy of other fields.
     */
    template <class M, class Base, class... Options>
    type_builder field(const std::string &name, M Base::*member, Options... options) {
        static_assert(!std::is_function_v<M>, "zhit: this member is a function; bind it with method");
        static_assert(
            (detail::is_any<Options, read_only_t, destroys_children_t, as_bytes_t, lossy_t, const char *> && ...),
            "zhit: the options of a field are zhit::read_only, destroys_children, as_bytes and lossy");
        add(detail::bind_getter<T, Options...>(own(name + "()"), member), options...);
        if constexpr (!std::is_const_v<M> && !detail::is_any<read_only_t, Options...>) {
            add(detail::bind_setter<T, Options...>(own("set_" + name + "(value)"), member), options...);
        }
        return *this;
    }

    /**
     * A method whose items the page reads in a loop. Name a method that returns a range, or two that return its ends,
     * and then the options for the items.
     */
    template <class F, class... Rest, std::enable_if_t<!detail::is_option<F>, int> = 0>
    type_builder generator(const std::string &text, F function, Rest... rest) {
        return add(detail::bind_generator<T>(own(text), detail::passed_shape<T, F>(), function, rest...), rest...);
    }

    /** The same, if the object itself is the range. */
    template <class... Options, std::enable_if_t<(detail::is_option<Options> && ...), int> = 0>
    type_builder generator(const std::string &text, Options... options) {
        using Range =
            std::conditional_t<detail::has_const_begin<T> && !detail::is_any<borrowed_t, Options...>, const T, T>;
        return generator(text, [](Range &range) -> Range & { return range; }, options...);
    }

    /* These only let the compiler name the remedy. */
    template <class... Options>
    type_builder method(const std::string &, detail::overloaded /* see zhit::overload */, Options...);
    template <class... Rest>
    type_builder generator(const std::string &, detail::overloaded /* see zhit::overload */, Rest...);
    template <class... Options>
    type_builder generator(const std::string &, detail::overloaded, detail::overloaded, Options...);

  private:
    static std::string own(const std::string &text) {
        return detail::registered<T>().name + "." + text;
    }
    template <class... Options> type_builder add(detail::binding &&bound, const Options &...options) {
        bindings.push_back(detail::documented(std::move(bound), options...));
        return *this;
    }
};

template <class T> struct record_builder {
    /** The name may have a default, as in "dpi = 300", which lets callers omit the field. */
    template <class M, class Base, class... Options>
    record_builder field(const std::string &name, M Base::*member, Options...) {
        static_assert(
            !std::is_function_v<M> && !std::is_const_v<M>,
            "zhit: a field of a record must be a variable; write a zhit::convert to a struct, or use server.type");
        static_assert((std::is_same_v<Options, as_bytes_t> && ...),
                      "zhit: the only option of a record's field is zhit::as_bytes");
        detail::add_field<T, detail::how_with<Options...>>(name, member);
        return *this;
    }
};

template <class T> struct enum_builder {
    enum_builder value(const std::string &name, T member) {
        detail::registered<T>().members.push_back({name, static_cast<int64_t>(member)});
        return *this;
    }

    /** Pages may combine the values, and results are numbers. */
    enum_builder flags() {
        detail::registered<T>().kind = detail::registration::flags;
        return *this;
    }
};

} // namespace zhit
