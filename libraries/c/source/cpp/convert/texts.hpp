/* Text and paths. */

namespace zhit::detail {

/** Text of single bytes, which need not be UTF-8. */
struct narrow_text : traits {
    static std::string name(usage use) {
        return use.as_bytes ? "bytes" : use.role == usage::result ? "text" : "text|bytes";
    }
    static std::string_view chars(zhit_call *call, int index) {
        return {static_cast<const char *>(zhit_bytes(call, index)), zhit_length(call, index)};
    }
    template <class How> static void write(zhit_call *call, std::string_view text) {
        How::as_bytes ? zhit_return_bytes(call, text.data(), text.size())
                      : zhit_return_chars(call, text.data(), text.size());
    }
};

template <class T> struct shipped<T, std::enable_if_t<is_any<T, std::string, std::string_view>>> : narrow_text {
    static constexpr bool is_view = std::is_same_v<T, std::string_view>;
    static constexpr bool is_bulk = true;

    static T read(zhit_call *call, int index) {
        return T(chars(call, index));
    }
    template <class How, class V> static void write(zhit_call *call, V &&text) {
        if constexpr (How::as_bytes) {
            detail::write_bulk<How>(call, std::forward<V>(text));
        } else {
            zhit_return_chars(call, text.data(), text.size());
        }
    }
};

template <> struct shipped<const char *> : traits {
    static constexpr bool is_view = true;
    static constexpr bool is_nullable = true;

    static std::string name(usage use) {
        std::string type = !use.as_bytes ? "text" : use.role == usage::result ? "bytes" : "text|bytes";
        return use.may_be_null ? type + "?" : type;
    }
    static const char *read(zhit_call *call, int index) {
        check_null(call, index);
        const char *text = zhit_text(call, index);
        if (text && call->arguments[index].parameter->takes_bytes && strlen(text) < zhit_length(call, index)) {
            zhitm_value_ value;
            zhitm_inspect_(call->arguments[index].json, &value);
            value.form == ZHITM_IS_BYTES_ ? void() : refuse_argument(call, index, "text without 0 bytes");
        }
        return text;
    }
    template <class How> static void write(zhit_call *call, const char *text) {
        note_null(call, text);
        How::as_bytes &&text ? zhit_return_bytes(call, text, strlen(text)) : zhit_return_text(call, text);
    }
};

/** As text, it ends at its first 0 byte, and an argument must leave room for one. As bytes, all of it counts. */
template <size_t Size> struct shipped<char[Size]> : narrow_text {
    static constexpr bool is_value = false;

    template <class How> static void fill(zhit_call *call, int index, char (&target)[Size]) {
        std::string_view text = chars(call, index);
        if (size_t most = Size - (How::as_bytes ? 0 : 1); text.size() > most) {
            refuse_argument(call, index,
                            "at most " + std::to_string(most) + " bytes long" +
                                (How::as_bytes ? "" : "; to use all bytes, add zhit::as_bytes"));
        }
        memset(target, 0, Size);
        text.copy(target, Size);
    }
    template <class How> static void write(zhit_call *call, const char *start) {
        std::string_view text(start, Size);
        narrow_text::write<How>(call, How::as_bytes ? text : text.substr(0, text.find('\0')));
    }
};

/** UTF-16 or UTF-32, by the size of its characters. */
template <class T> struct wide_text : traits {
    using Unit = typename T::value_type;

    static std::string name(usage use) {
        return use.role == usage::result ? "text" : "text|bytes"; /* only this type takes a 0 */
    }
    static T read(zhit_call *call, int index) {
        T text;
        for (const char *at = zhit_text(call, index), *end = at + zhit_length(call, index); at < end;) {
            uint32_t code = 0;
            size_t length = *at ? zhitm_read_character_(at, &code) : 1;
            length > 0 ? void(at += length) : refuse_argument(call, index, "valid UTF-8");
            if (sizeof(Unit) == 2 && code > 0xffff) {
                text += static_cast<Unit>(0xd7c0 + (code >> 10));
                code = 0xdc00 + (code & 0x3ff);
            }
            text += static_cast<Unit>(code);
        }
        return text;
    }
    template <class How> static void write(zhit_call *call, const T &text) {
        std::string bytes;
        for (size_t i = 0; i < text.size(); i++) {
            auto code = static_cast<uint32_t>(text[i]);
            if (code >> 10 == 0x36 && text[i + 1] >> 10 == 0x37) { /* a pair of surrogates */
                code = ((code - 0xd7c0) << 10) + (static_cast<uint32_t>(text[++i]) & 0x3ff);
            }
            char character[4] = {'\xff'}; /* this becomes U+FFFD, with the warning */
            bytes.append(character, code > 0x10ffff || code >> 11 == 0x1b ? 1 : zhitm_put_character_(character, code));
        }
        zhit_return_chars(call, bytes.data(), bytes.size());
    }
};

template <class T>
struct shipped<T, std::enable_if_t<is_any<T, std::wstring, std::u16string, std::u32string>>>
    : unless_registered<T, wide_text<T>> {};

template <class T> struct path_text : traits {
    using Text = typename T::string_type;
    using Native = std::conditional_t<std::is_same_v<Text, std::string>, shipped<Text>, wide_text<Text>>;

    static std::string name(usage use) {
        return Native::name(use);
    }
    static T read(zhit_call *call, int index) {
        Text text = Native::read(call, index);
        if (text.find(typename Text::value_type()) != Text::npos) {
            refuse_argument(call, index, "a path without 0 bytes");
        }
        return T(std::move(text));
    }
    template <class How> static void write(zhit_call *call, const T &path) {
        Native::template write<How>(call, path.native());
    }
};

template <class T>
struct shipped<T, std::enable_if_t<std::is_same_v<decltype(std::declval<T &>().make_preferred()), T &>,
                                   std::void_t<typename T::string_type>>> : unless_registered<T, path_text<T>> {};

} // namespace zhit::detail
