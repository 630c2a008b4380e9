/* A parameter std::istream & reads the page's stream, and std::ostream & sends pieces. Both throw if they are cut. */

namespace zhit::detail {

inline constexpr size_t piece_bytes = 65536;
inline constexpr std::streamsize putback_bytes = 1024;

/** A seek fails the call, because a library that ignores its result would read or write wrong bytes. */
struct sequential : std::streambuf {
    zhit_call *call;
    off_type before = 0; /* the bytes of earlier pieces */

    explicit sequential(zhit_call *running) : call(running) {
    }
    pos_type seekoff(off_type offset, std::ios::seekdir from, std::ios::openmode mode) override {
        if (offset != 0 || from != std::ios::cur) {
            return seekpos(offset, mode);
        }
        if (binding_of(call).facts->counts_position) {
            return before + (gptr() - eback()) + (pptr() - pbase());
        }
        if (!binding_of(call).facts->no_position) {
            zhitm_warn_once_(
                call, ZHITM_NO_POSITION_,
                "asks a stream for its position with tellp or tellg, and gets -1; if it needs the position, add "
                "zhit::counts_position; if it only tests whether it can seek, add zhit::no_position");
        }
        return -1;
    }
    pos_type seekpos(pos_type, std::ios::openmode) override {
        zhit_raise(call, "NotSeekable", "cannot seek in the stream of a page; give the library a std::stringstream");
        throw_if_failed(call);
        return -1;
    }
};

template <> struct argument<std::istream &> : sequential {
    static constexpr int count = 1;
    std::vector<char> piece;
    std::istream stream;

    argument(zhit_call *running, int) : sequential(running), piece(piece_bytes), stream(this) {
        stream.exceptions(std::ios::badbit);
    }
    static std::string type(usage) {
        return "stream";
    }
    static constexpr bool is_keepable = false;
    static constexpr parameter_facts facts = {type, false, always<false>};
    std::istream &get() {
        return stream;
    }
    /** A large read bypasses the buffer. */
    std::streamsize xsgetn(char *to, std::streamsize size) override {
        std::streamsize done = std::streambuf::xsgetn(to, size < egptr() - gptr() ? size : egptr() - gptr());
        if (size - done < std::streamsize{piece_bytes}) {
            return done + std::streambuf::xsgetn(to + done, size - done);
        }
        for (ssize_t length = 1; length > 0 && done < size; done += length) {
            length = zhit_receive(call, to + done, static_cast<size_t>(size - done));
            throw_if_failed(call);
            before += length;
        }
        /* The last bytes stay for unget. */
        std::streamsize kept = done < putback_bytes ? done : putback_bytes;
        before += egptr() - eback() - kept;
        memcpy(piece.data(), to + done - kept, static_cast<size_t>(kept));
        setg(piece.data(), piece.data() + kept, piece.data() + kept);
        return done;
    }
    int_type underflow() override {
        ssize_t length = zhit_receive(call, piece.data(), piece.size());
        throw_if_failed(call);
        before += egptr() - eback();
        setg(piece.data(), piece.data(), piece.data() + length);
        return length > 0 ? traits_type::to_int_type(piece[0]) : traits_type::eof();
    }
};

template <> struct argument<std::ostream &> : sequential, not_passed {
    std::vector<char> piece;
    std::ostream stream;

    argument(zhit_call *running, int) : sequential(running), piece(piece_bytes), stream(this) {
        stream.exceptions(std::ios::badbit);
        setp(piece.data(), piece.data() + piece.size());
    }
    ~argument() override {
        argument::sync();
    }
    std::ostream &get() {
        return stream;
    }
    int sync() override {
        auto length = static_cast<size_t>(pptr() - pbase());
        before += pptr() - pbase();
        setp(pbase(), epptr());
        return zhit_send(call, pbase(), length);
    }
    /** Whole pieces bypass the buffer. They keep their size, because a replay compares them. */
    std::streamsize xsputn(const char *from, std::streamsize size) override {
        constexpr std::streamsize whole = piece_bytes;
        std::streamsize done = (epptr() - pptr()) % whole;
        if (size - done < whole) {
            return std::streambuf::xsputn(from, size);
        }
        if (std::streambuf::xsputn(from, done) < done || sync() != 0) {
            return 0;
        }
        for (; size - done >= whole; done += whole, before += whole) {
            if (zhit_send(call, from + done, piece_bytes) != 0) {
                return done;
            }
        }
        return done + std::streambuf::xsputn(from + done, size - done);
    }
    int_type overflow(int_type next) override {
        if (sync() != 0) {
            return traits_type::eof();
        }
        return next == traits_type::eof() ? 0 : sputc(traits_type::to_char_type(next));
    }
};

} // namespace zhit::detail

namespace zhit {

/** Reads the rest of a stream. It throws the error TooLarge if that has more than `most` bytes. */
inline std::vector<char> read_all(std::istream &stream, size_t most = ZHIT_BODY_MAX) {
    std::vector<char> bytes;
    while (stream) {
        size_t length = bytes.size();
        bytes.resize(length + detail::piece_bytes);
        stream.read(bytes.data() + length, detail::piece_bytes);
        bytes.resize(length + static_cast<size_t>(stream.gcount()));
        if (bytes.size() > most) {
            throw error("TooLarge", "cannot read the stream: it has more than " + std::to_string(most) + " bytes");
        }
    }
    return bytes;
}

} // namespace zhit
