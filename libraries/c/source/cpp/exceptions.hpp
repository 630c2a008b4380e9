/* Names the exceptions of a library. */

namespace zhit::detail {

struct named_exception {
    std::string name;
    erased message;
    bool (*raise)(zhit_call *call, const named_exception &self); /* false: the current exception has another class */
    void (*throw_pointer)();
    bool (*is_base_of)(const named_exception &other);
};

template <class T> auto usual_message(T &thrown, int) -> decltype(thrown.what()) {
    return thrown.what();
}

template <class T> std::string usual_message(T &, long) {
    return cpp_name(spelling<T>());
}

template <class T> std::string message_from(const T &text) {
    if constexpr (is_custom<T>) {
        return detail::message_from(convert<T>::to_page(text));
    } else if constexpr (std::is_pointer_v<T>) {
        return text ? text : "";
    } else {
        static_assert(std::is_constructible_v<std::string, const T &>,
                      "zhit: the message of an exception must be text; write a lambda that returns a std::string");
        return std::string(text);
    }
}

template <class T, class F> named_exception name_exception(const std::string &name, F message) {
    static_assert(std::is_invocable_v<const F &, T &>,
                  "zhit: the message of an exception must be a member of its class, or a function that takes it");
    auto raise = [](zhit_call *call, const named_exception &self) {
        try {
            throw;
        } catch (T &thrown) {
            decltype(auto) text = std::invoke(*static_cast<const F *>(self.message.get()), thrown);
            zhit_raise(call, self.name.c_str(), "%s", detail::message_from(text).c_str());
            return true;
        } catch (...) {
            return false;
        }
    };
    auto is_base_of = [](const named_exception &other) {
        try {
            other.throw_pointer();
        } catch (T *) {
            return true;
        } catch (...) {
        }
        return false;
    };
    return {name, detail::erase(std::move(message)), raise, [] { throw static_cast<T *>(nullptr); }, is_base_of};
}

} // namespace zhit::detail
