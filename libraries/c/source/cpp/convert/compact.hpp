/* Results for a caller that accepts `compact`, as specified in call-extensions.md. */

namespace zhit::detail {

/** A shorter list of texts gains too little from a buffer of its own. */
inline constexpr size_t compact_texts_from = 128;

/** Sends 16-bit numbers without widening them to the `int` of the signature. */
template <class How, class V> void write_compact_numbers(zhit_call *call, V &&numbers) {
    size_t count = std::size(numbers);
    auto send = [&](const uint16_t *items, bool copies) {
        zhitm_add_part_(call, "ndarray", items, count, sizeof *items, copies);
        zhitm_add_plain_(&call->page->results, ",\"dtype\":\"<u2\",\"widen\":true,\"shape\":[");
        zhitm_add_digits_(&call->page->results, count, 10);
        zhitm_add_plain_(&call->page->results, "]}");
    };
    if constexpr (How::takes_bulk && std::is_same_v<V, std::vector<uint16_t>>) {
        if (count * sizeof(uint16_t) >= bulk_bytes) {
            auto *kept = new V(std::forward<V>(numbers));
            send(kept->data(), false);
            return zhit_defer(call, detail::destroy<V>, kept);
        }
    }
    send(std::data(numbers), true);
}

/**
 * Sends many texts in one buffer. Returns false if they must be JSON, which can hold 0 bytes, and which replaces
 * invalid UTF-8 with a warning.
 */
template <class V> bool write_compact_texts(zhit_call *call, const V &texts) {
    if (!call->accepts_compact || std::size(texts) < compact_texts_from || !zhitm_has_room_for_cells_(call)) {
        return false;
    }
    size_t size = 0;
    for (std::string_view text : texts) {
        size += text.size() + 1;
        if (size > ZHIT_LINE_MAX || zhitm_valid_length_(text.data(), text.size()) != text.size()) {
            return false;
        }
    }
    char *cells = static_cast<char *>(zhitm_new_(call, size, 1));
    if (!cells) {
        return true; /* the call has failed */
    }
    char *at = cells;
    for (std::string_view text : texts) {
        at += text.copy(at, text.size());
        *at++ = 0;
    }
    zhitm_add_part_(call, "texts", cells, size, 1, 0);
    zhitm_add_plain_(&call->page->results, ",\"rows\":");
    zhitm_add_digits_(&call->page->results, std::size(texts), 10);
    zhitm_add_plain_(&call->page->results, "}");
    return true;
}

} // namespace zhit::detail
