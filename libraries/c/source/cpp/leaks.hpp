/*
 * Retires the process if the exception of a cut upload has unwound a C library, which frees nothing on the way.
 *
 * Any visitor can cut an upload, so a server that leaks nothing must keep its process. A library on the stack is not
 * enough, because its callback may catch the exception. So we note the innermost C frame when we throw, and later
 * compare it with the frame that caught the exception last. The Itanium ABI puts the unwinder's header directly before
 * the thrown object, and both libgcc and LLVM's libunwind store that frame in it. std::rethrow_exception uses another
 * header, so a callback may also save the exception until the library has returned.
 */

namespace zhit::detail {

#ifdef ZHITM_WALKS_STACK_

/* These mirror <link.h>, whose thousands of macros would clash with names in the user's program. */
namespace elf {

inline constexpr uint32_t loaded_segment = 1, dynamic_segment = 2;
inline constexpr uint64_t names_tag = 5, names_size_tag = 10;

struct segment {
    uint32_t type, flags;
    uint64_t offset, address, physical_address, file_size, size, alignment;
};

struct dynamic_entry {
    uint64_t tag, value;
};

struct object {
    uintptr_t base;
    const char *path;
    const segment *segments;
    uint16_t segment_count;

    template <class T> const T *at(uintptr_t address) const {
        return reinterpret_cast<const T *>(base + address); // NOLINT(performance-no-int-to-ptr): the loader's format
    }
    bool contains(uintptr_t code) const {
        for (const segment &each : view<const segment>(segments, segment_count)) {
            if (each.type == loaded_segment && code - base - each.address < each.size) {
                return true;
            }
        }
        return false;
    }
    /** The names of its imports and exports, separated by 0 bytes. */
    std::string_view names() const {
        uintptr_t start = 0;
        size_t size = 0;
        for (const segment &each : view<const segment>(segments, segment_count)) {
            for (auto *entry = at<dynamic_entry>(each.address); each.type == dynamic_segment && entry->tag; entry++) {
                start = entry->tag == names_tag ? entry->value : start;
                size = entry->tag == names_size_tag ? entry->value : size;
            }
        }
        return {at<char>(start < base ? start : start - base), size}; /* only glibc relocates this address */
    }
    /** In C++, a function without cleanup code simply has nothing to free. _ZGV begins C's vectorized functions. */
    bool is_cpp() const {
        std::string_view all = names();
        for (size_t next = 0; next < all.size(); next += strlen(&all[next]) + 1) {
            std::string_view name = &all[next];
            if (name == "__gxx_personality_v0" || (name.substr(0, 2) == "_Z" && name.substr(0, 4) != "_ZGV")) {
                return true;
            }
        }
        return false;
    }
};

extern "C" int zhitm_each_object_(int (*visit)(object *, size_t, void *), void *data)
    ZHITM_SYMBOL_(__USER_LABEL_PREFIX__, "dl_iterate_phdr");

} // namespace elf

/** The path of the shared C library with this code, or null. C code in our own binary cannot be told from C++. */
inline const char *c_library_at(uintptr_t code) {
    struct search {
        uintptr_t code;
        const char *path;
    } state{code, nullptr};
    auto visit = [](elf::object *object, size_t, void *data) {
        auto &found = *static_cast<search *>(data);
        if (!object->contains(found.code)) {
            return 0;
        }
        if (!object->contains(reinterpret_cast<uintptr_t>(&c_library_at)) && *object->path && !object->is_cpp()) {
            found.path = object->path;
        }
        return 1;
    };
    elf::zhitm_each_object_(visit, &state);
    return state.path;
}

class leak_check {
  public:
    /** Call this while handling the exception, before it leaves the stream. */
    void watch(const std::runtime_error &thrown) {
        if (std::uncaught_exceptions() == 0) { /* otherwise an earlier one is still on its way */
            settle();
        }
        flight added{std::current_exception(), reinterpret_cast<const _Unwind_Exception *>(&thrown) - 1, 0, ""};
        _Unwind_Backtrace(find_c_frame, &added);
        if (added.c_frame) {
            flights.push_back(std::move(added));
        }
    }
    void finish(zhit_call *call) {
        settle();
        if (leaking_library.empty()) {
            return;
        }
        bool retires = zhit_retire(zhit_hit_of(call)) == 0;
        fprintf(stderr,
                "zhit: a cut upload to %s unwound through %s, which leaks memory, so %s; to avoid this, call "
                "exceptions(std::ios::goodbit) on the stream before the library reads it\n",
                call->signature->plain, leaking_library.c_str(),
                retires ? "this process retires" : "restart this server if it grows");
        fflush(stderr);
    }

  private:
    struct flight {
        std::exception_ptr exception; /* keeps `header` alive */
        const _Unwind_Exception *header;
        uintptr_t c_frame; /* its stack address, which is higher for an outer frame */
        std::string library;
    };
    std::vector<flight> flights;
    std::string leaking_library;

    static _Unwind_Reason_Code find_c_frame(_Unwind_Context *frame, void *data) {
        bool has_cleanup = _Unwind_GetLanguageSpecificData(frame);
        const char *path = has_cleanup ? nullptr : c_library_at(_Unwind_GetIP(frame) - 1);
        if (!path) {
            return _URC_NO_REASON;
        }
        static_cast<flight *>(data)->c_frame = _Unwind_GetCFA(frame);
        static_cast<flight *>(data)->library = path;
        return _URC_END_OF_STACK;
    }
    void settle() {
        for (flight &each : std::exchange(flights, {})) {
            if (each.header->private_2 > each.c_frame) {
                leaking_library = std::move(each.library);
            }
        }
    }
};

#else

struct leak_check {
    void watch(const std::runtime_error &) {
    }
    void finish(zhit_call *) {
    }
};

#endif

} // namespace zhit::detail
