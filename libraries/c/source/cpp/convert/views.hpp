/* Bytes and arrays that are not copied. */

namespace zhit {

/**
 * Bytes (char, std::byte) or numbers (double, float, int, int64_t, int16_t, uint8_t) in other memory, like std::span.
 * An argument ends with its call, unless it has zhit::keep. The caller sees changes only if the method returns the
 * view, so T must be const in a method that neither returns a view nor keeps one.
 */
template <class T> class view {
  public:
    view() = default;
    view(T *start, size_t count) : first(start), length(count) {
    }
    T *data() const {
        return first;
    }
    size_t size() const {
        return length;
    }
    bool empty() const {
        return length == 0;
    }
    T *begin() const {
        return first;
    }
    T *end() const {
        return first + length;
    }
    T &operator[](size_t index) const {
        return first[index];
    }

  private:
    T *first = nullptr;
    size_t length = 0;
};

} // namespace zhit

namespace zhit::detail {

/** Items that travel as they stand in memory. */
template <class Item>
constexpr bool is_raw = is_any<Item, char, std::byte, double, float, int16_t, uint8_t, int, int64_t>;

template <class Item, bool = is_any<Item, char, std::byte>> struct raw {
    static constexpr const char *name = "bytes";
    static constexpr const char *brackets = "";
    static constexpr auto read = zhit_bytes;
    static constexpr auto copy = zhit_return_bytes;
};

template <class Item> struct raw<Item, false> {
    static constexpr const char *name = numeric_of<Item>().name;
    static constexpr const char *brackets = "[]";
    static constexpr auto read = numeric_of<Item>().read_array;
    static constexpr auto copy = numeric_of<Item>().write_array;
};

/** Sends a temporary vector or string from its own memory. Another allocator may need the lock of `around`. */
template <class How, class V> void write_bulk(zhit_call *call, V &&items) {
    using Item = plain<decltype(*std::data(items))>;
    if constexpr (How::takes_bulk && is_any<V, std::vector<Item>, std::string>) {
        if (items.size() * sizeof(Item) >= bulk_bytes) {
            auto *kept = new V(std::forward<V>(items));
            zhitm_return_view_(call, raw<Item>::name, kept->data(), kept->size(), 0);
            return zhit_defer(call, detail::destroy<V>, kept);
        }
    }
    raw<Item>::copy(call, std::data(items), std::size(items));
}

template <class T, class Item> struct view_value : traits {
    static constexpr bool is_view = true;
    static constexpr bool is_writable = !std::is_const_v<std::remove_pointer_t<decltype(std::declval<T>().data())>>;

    static std::string name(usage) {
        return std::string(raw<Item>::name) + raw<Item>::brackets;
    }
    static T read(zhit_call *call, int index) {
        return T(static_cast<Item *>(raw<Item>::read(call, index)), zhit_length(call, index));
    }
    template <class How> static void write(zhit_call *call, T items) {
        bool is_lent = std::is_same_v<typename How::owner, borrowed_t> && !call->has_temporaries;
        bool lasts = items.size() * sizeof(Item) >= bulk_bytes && !call->generator &&
                     (is_lent || zhitm_is_in_arena_(&call->page->arena, items.data(), items.size()));
        lasts ? zhit_return_view(call, raw<Item>::name, items.data(), items.size())
              : raw<Item>::copy(call, items.data(), items.size());
    }
};

template <class Item> struct shipped<view<Item>> : view_value<view<Item>, plain<Item>> {
    static_assert(
        is_raw<plain<Item>>,
        "zhit: a view has char, std::byte, double, float, int, int64_t, int16_t or uint8_t; write a std::vector");
};

template <template <class, size_t> class Span, class Item>
struct shipped<Span<Item, SIZE_MAX>, std::enable_if_t<Span<Item, SIZE_MAX>::extent == SIZE_MAX && is_raw<plain<Item>>>>
    : unless_registered<Span<Item, SIZE_MAX>, view_value<Span<Item, SIZE_MAX>, plain<Item>>> {};

} // namespace zhit::detail
