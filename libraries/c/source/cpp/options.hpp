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
