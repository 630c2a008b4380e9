/* A batch runs ahead of the page. If a cursor reuses its borrowed item, earlier handles then show a later item. */

namespace zhit::detail {

/** What it means if a loop has one object twice with the same bytes. */
enum class repetition {
    harmless,
    doubtful,
    reuse
};

/** Notices a cursor that reuses its borrowed item. The address is no proof, because a list may have an object twice. */
struct reuse_check {
    struct lent_item {
        std::string bytes;
        std::vector<uint64_t> handles;
    };
    std::unordered_map<const void *, lent_item> items; /* of this batch, and of the single items before it */
    const void *first_address = nullptr;
    bool has_moved = false; /* the iterator has given another address */
    bool has_cut_batch = false;

    /** The call has just returned the item with this address. Until the address changes, each item ends its batch. */
    void limit_batch(zhit_call *call, const void *address) {
        first_address = first_address ? first_address : address;
        has_moved = has_moved || address != first_address;
        if (!has_moved) {
            call->batch = 1;
            has_cut_batch = call->is_list;
        }
    }

    /** The check goes on after a single item. The page may have changed this item meanwhile, which is no reuse. */
    void begin_batch(zhit_call *call) {
        auto first = items.find(first_address);
        bool goes_on = std::exchange(has_cut_batch, false) && first != items.end();
        if (!goes_on || first->second.handles.size() >= ZHIT_BATCH_MAX) {
            items.clear();
            return;
        }
        lent_item &known = first->second;
        const zhitm_handle_ *handle = zhitm_find_handle_(&call->page->handles, known.handles.back());
        if (handle && handle->object->type) { /* otherwise the object may be freed */
            known.bytes.assign(static_cast<const char *>(first_address), known.bytes.size());
        }
    }

    /** The call has just returned this item. */
    void add(zhit_call *call, std::string_view item, repetition meaning) {
        auto [place, is_new] = items.try_emplace(item.data());
        lent_item &known = place->second;
        if (meaning == repetition::reuse || known.bytes != item) {
            for (uint64_t number : std::exchange(known.handles, {})) {
                if (!zhitm_overwrite_handle_(&call->page->handles, number, item.data(), known.bytes.data(),
                                             known.bytes.size())) {
                    throw std::bad_alloc();
                }
            }
            known.bytes = item;
        } else if (!is_new && meaning == repetition::doubtful) {
            zhitm_warn_once_(call->signature, ZHITM_REPEATED_ITEM_,
                             "has one object twice in a loop; if the iterator reuses it for other items, add "
                             "zhit::one_by_one; otherwise declare it as a forward iterator");
        }
        known.handles.push_back(call->last_handle);
    }
};

/** Throws if the object of this method has become a later item of its loop. */
inline void check_item(zhit_call *call) {
    if (!zhitm_is_current_(call, call->request[ZHITM_KEY_OBJECT_])) {
        throw_if_failed(call);
    }
}

/** The same, unless this field is unchanged: a caller may read what all items share (bindings.md, "Rare cases"). */
template <class M> void check_field_of_item(zhit_call *call, const M &field) {
    const zhitm_former_ *former = zhitm_former_item_(call, call->request[ZHITM_KEY_OBJECT_]);
    if (!former) {
        return;
    }
    if (!zhitm_is_unchanged_(former, reinterpret_cast<uintptr_t>(std::addressof(field)), sizeof field)) {
        check_item(call);
    } else if (!std::is_arithmetic_v<M> && !std::is_enum_v<M>) {
        zhitm_warn_once_(call->signature, ZHITM_REPEATED_ITEM_,
                         "reads an item whose object the iterator has reused; if this field differs between the "
                         "items, add zhit::one_by_one");
    }
}

} // namespace zhit::detail
