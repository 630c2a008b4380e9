namespace zhit {

/** The result of server::type. */
template <class T> struct type_builder {
    std::vector<detail::binding> &bindings;

    /** Like server::function, for a member function, or a function whose first parameter is the object. */
    template <class F, class... Options> type_builder method(const std::string &text, F function, Options...) {
        bindings.push_back(detail::bind<T, Options...>(detail::registered<T>().name + "." + text, std::move(function)));
        return *this;
    }
};

/** The result of server::record. */
template <class T> struct record_builder {
    template <class M, class Base> record_builder field(const std::string &name, M Base::*member) {
        detail::registered<T>().fields.push_back({name, detail::type_name<M, false>,
                                                  [member](zhit_call *call, int index, void *record) {
                                                      static_cast<T *>(record)->*member = detail::read<M>(call, index);
                                                  },
                                                  [member](zhit_call *call, const void *record) {
                                                      detail::write<void>(call,
                                                                          static_cast<const T *>(record)->*member);
                                                  }});
        return *this;
    }
};

/** A process has one server. Register its classes and functions in any order, and then call `serve`. */
class server {
  public:
    /** For `around`, `setup`, `broadcasts`, `exit_after_lost_ms` and so on. `serve` sets the other tables. */
    zhit_methods options{};

    /** `text` names the function and its parameters, such as "add(a, b)". */
    template <class F, class... Options> server &function(const std::string &text, F callable, Options...) {
        bindings.push_back(detail::bind<void, Options...>(text, std::move(callable)));
        return *this;
    }

    /** Objects of this class stay in the server, and pages get handles. */
    template <class T> type_builder<T> type(const std::string &name) {
        classes.push_back({&enter<T>(name, false), nullptr});
        if constexpr (std::is_destructible_v<T>) {
            classes.back().destroy = [](void *object) { std::default_delete<T>()(static_cast<T *>(object)); };
        }
        return {bindings};
    }

    /** Pages pass and get copies of the fields of this class. */
    template <class T> record_builder<T> record(const std::string &name) {
        static_assert(std::is_default_constructible_v<T>,
                      "zhit: a record needs a default constructor; write a struct for its fields, or use server.type");
        classes.push_back({&enter<T>(name, true), nullptr});
        return {};
    }

    /** Like zhit_serve_methods. If a binding is invalid, it prints the reason and returns 1. */
    int serve(const char *address = nullptr) {
        std::vector<std::string> texts;
        std::vector<zhit_type> types;
        std::vector<const char *> records;
        std::vector<zhit_method> methods;
        texts.reserve(classes.size() + bindings.size()); /* the tables point into it */
        try {
            for (const auto &[entry, destroy] : classes) {
                std::string &text = texts.emplace_back(entry->name);
                entry->is_record ? records.push_back((text += fields_of(*entry)).c_str())
                                 : types.push_back({text.c_str(), destroy});
            }
            for (const detail::binding &binding : bindings) {
                std::string &text = texts.emplace_back(binding.text);
                methods.push_back({(text = binding.signature(text)).c_str(), run});
            }
        } catch (const std::invalid_argument &problem) {
            fprintf(stderr, "cannot serve \"%s\": %s\n", texts.back().c_str(), problem.what());
            return 1;
        }
        types.emplace_back();
        records.emplace_back();
        methods.emplace_back();
        options.size = sizeof options;
        options.types = types.data();
        options.records = records.data();
        options.methods = methods.data();
        serving = this;
        return zhit_serve_methods(&options, address);
    }

  private:
    struct known_class {
        const detail::registration *entry;
        void (*destroy)(void *object);
    };

    static inline const server *serving = nullptr;
    std::vector<known_class> classes;
    std::vector<detail::binding> bindings;

    template <class T> static detail::registration &enter(const std::string &name, bool is_record) {
        static_assert(detail::is_own<T> && !std::is_const_v<T>,
                      "zhit: this type cannot be registered; wrap it in a struct");
        return detail::registered<T>() = {name, is_record, {}};
    }

    static std::string fields_of(const detail::registration &entry) {
        std::string text;
        for (const detail::field &field : entry.fields) {
            text += (text.empty() ? "" : ", ") + field.type() + " " + field.name;
        }
        return "(" + text + ")";
    }

    static void run(zhit_call *call) {
        try {
            serving->bindings[static_cast<size_t>(zhit_method_of(call) - serving->options.methods)].run(call);
        } catch (const error &raised) {
            zhit_raise(call, raised.name.c_str(), "%s", raised.what());
        }
    }
};

} // namespace zhit
