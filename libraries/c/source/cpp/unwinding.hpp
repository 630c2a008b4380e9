/*
 * An exception that standard streams do not swallow.
 *
 * `copy << data.rdbuf()` catches every exception of the buffer and only sets a bit in `copy`, so a method would go on
 * with half an upload. libstdc++ rethrows only the __forced_unwind of a cancelled thread. We therefore throw a
 * std::runtime_error whose type_info also matches that class, as libstdc++ itself does for its two std::ios::failure.
 */

namespace zhit::detail {

#if defined(__GLIBCXX__) && defined(ZHITM_DEMANGLES_)

/* Declared here for the same reason as zhitm_thrown_type_. */
extern "C" void *zhitm_allocate_exception_(size_t) noexcept
    ZHITM_SYMBOL_(__USER_LABEL_PREFIX__, "__cxa_allocate_exception");
extern "C" [[noreturn]] void zhitm_throw_(void *, std::type_info *, void (*)(void *))
    ZHITM_SYMBOL_(__USER_LABEL_PREFIX__, "__cxa_throw");

/** Matches the handlers of `original`, and those of __forced_unwind. */
class unstoppable_type : public std::type_info {
  public:
    explicit unstoppable_type(const std::type_info &imitated) : std::type_info(imitated.name()), original(imitated) {
    }
    bool __do_upcast(const __cxxabiv1::__class_type_info *handler, void **object) const override {
        const char *caught = reinterpret_cast<const std::type_info *>(handler)->name();
        return strcmp(caught, "N10__cxxabiv115__forced_unwindE") == 0 || original.__do_upcast(handler, object);
    }

  private:
    const std::type_info &original;
};

/** Unlike typeid, this works with -fno-rtti. */
inline const std::type_info &type_of_runtime_error() {
    try {
        throw std::runtime_error("");
    } catch (const std::runtime_error &) {
        return *zhitm_thrown_type_();
    }
}

[[noreturn]] inline void throw_through_streams(const char *reason) {
    static auto *type = new unstoppable_type(type_of_runtime_error()); /* never freed: Hits may run during `exit` */
    std::runtime_error original(reason);
    void *thrown = new (zhitm_allocate_exception_(sizeof original)) std::runtime_error(original);
    zhitm_throw_(thrown, type, [](void *done) { static_cast<std::runtime_error *>(done)->~runtime_error(); });
}

#else

[[noreturn]] inline void throw_through_streams(const char *reason) {
    throw std::runtime_error(reason);
}

#endif

} // namespace zhit::detail
