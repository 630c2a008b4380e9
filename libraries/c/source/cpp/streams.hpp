/* A parameter std::istream & reads the page's stream, and std::ostream & sends pieces. */

namespace zhit::detail {

inline constexpr size_t piece_bytes = 65536;           /* also the most that in_avail and readsome look ahead */
inline constexpr std::streamsize putback_bytes = 1024; /* so far unget and putback can always go back */
inline constexpr size_t ended_streams_max = 10000;     /* of a page. They have no buffers */

/** A seek fails the call, because a library that ignores its result would read or write wrong bytes. */
struct sequential : std::streambuf {
    zhit_call *call; /* null after its end */
    const zhitm_signature_ *method;
    std::ios *state = nullptr;
    std::vector<char> piece;
    off_type before = 0; /* the bytes before the buffer */

    sequential(zhit_call *running, size_t size) : call(running), method(running->signature), piece(size) {
    }
    /** If the stream has ended, this fails the running call. It does not throw, because a destructor may run. */
    bool has_ended() {
        const char *remedy =
            "use it only within that call, or give the library a std::stringstream that its object owns";
        if (!call && running_call) {
            zhit_raise(running_call, "StreamEnded", "cannot use the stream of %s after its call; %s", method->plain,
                       remedy);
            zhit_defer(running_call, [](void *used) { static_cast<std::ios *>(used)->clear(); }, state);
        } else if (!call) {
            zhitm_warn_once_(method, ZHITM_LATE_STREAM_,
                             ("has a stream that is used after its call; " + std::string(remedy)).c_str());
        }
        return !call;
    }
    pos_type seekoff(off_type offset, std::ios::seekdir from, std::ios::openmode mode) override {
        if (!call || offset != 0 || from != std::ios::cur) {
            return seekpos(offset, mode);
        }
        if (binding_of(call).facts->counts_position) {
            return before + (gptr() - eback()) + (pptr() - pbase());
        }
        if (!binding_of(call).facts->no_position) {
            zhit_raise(
                call, "NoPosition",
                "cannot answer tellp or tellg in %s: a caller's stream cannot seek; if the method needs the "
                "position, add zhit::counts_position; if it only tests whether it can seek, add zhit::no_position",
                method->plain);
        }
        return -1;
    }
    pos_type seekpos(pos_type, std::ios::openmode) override {
        if (!has_ended()) {
            zhit_raise(call, "NotSeekable", "cannot seek in a caller's stream; give the library a std::stringstream");
            state->setstate(std::ios::badbit);
        }
        return -1;
    }
    void end() {
        call = nullptr;
        state->exceptions(std::ios::goodbit);
        setg(nullptr, nullptr, nullptr);
        setp(nullptr, nullptr);
        piece = std::vector<char>();
    }
};

struct upload : sequential {
    std::istream stream{this};
    bool is_capped = false;  /* in_avail may not have seen the end, and no piece has followed */
    bool has_waited = false; /* the library has used a read that waits */
    leak_check leaks;

    explicit upload(zhit_call *running) : sequential(running, putback_bytes + piece_bytes) {
        stream.exceptions(std::ios::badbit);
    }
    void finish() {
        leaks.finish(call);
        if (is_capped && gptr() == egptr()) {
            zhitm_warn_once_(
                method, ZHITM_LOOKAHEAD_,
                "stops reading where in_avail and readsome see no more, which may be before the end; if it needs "
                "the whole stream, read until peek returns EOF, or give the library a std::stringstream");
        }
    }
    /** Empties the buffer, except for its last bytes, which stay for unget. */
    void keep_last(std::streamsize most) {
        std::streamsize kept = gptr() - eback() < most ? gptr() - eback() : most;
        before += gptr() - eback() - kept;
        memmove(piece.data(), kept > 0 ? gptr() - kept : piece.data(), static_cast<size_t>(kept));
        setg(piece.data(), piece.data() + kept, piece.data() + kept);
    }
    /**
     * Unwinds the method, even through another stream that reads this buffer. That would end the process in a C
     * callback (which clears the stream's exceptions), in a destructor, or on the thread of a std::async. There, the
     * reading stream gets an ordinary exception, which it may turn into badbit.
     */
    [[noreturn]] void interrupt() {
        const char *reason = "the call has failed"; /* the page gets the first error */
        try {
            if (!(stream.exceptions() & std::ios::badbit)) {
                stream.setstate(std::ios::badbit);
            } else if (running_call == call && std::uncaught_exceptions() == 0) {
                throw_through_streams(reason);
            }
            throw std::runtime_error(reason);
        } catch (const std::runtime_error &thrown) {
            leaks.watch(thrown);
            throw;
        }
    }
    /** Reads at least `least` bytes, unless the stream ends. */
    std::streamsize receive(char *to, std::streamsize least, std::streamsize most) {
        std::streamsize done = 0;
        for (ssize_t length = 1; length > 0 && done < least; done += length) {
            length = zhit_receive(call, to + done, static_cast<size_t>(most - done));
            if (zhit_has_failed(call)) {
                interrupt();
            }
        }
        is_capped = false;
        return done;
    }
    std::streamsize fill(std::streamsize least) {
        if (!has_ended()) {
            keep_last(putback_bytes);
            setg(eback(), gptr(), gptr() + receive(gptr(), least, piece_bytes));
        }
        return egptr() - gptr();
    }
    int_type underflow() override {
        has_waited = true;
        return gptr() < egptr() || fill(1) > 0 ? traits_type::to_int_type(*gptr()) : traits_type::eof();
    }
    /** For a file, 0 means the end, so this waits. But in a dialog, the page may send more only after an answer. */
    std::streamsize showmanyc() override {
        bool is_dialog = call && (binding_of(call).facts->sends_pieces || binding_of(call).facts->has_call);
        std::streamsize least = has_waited ? 1 : piece_bytes;
        is_capped = is_dialog || fill(least) >= least;
        return call ? egptr() - gptr() : -1;
    }
    int_type pbackfail(int_type other) override {
        if (gptr() > eback()) {
            gbump(-1);
            return traits_type::to_int_type(*gptr() = traits_type::to_char_type(other));
        }
        if (!has_ended() && before > 0) {
            zhit_raise(call, "NotSeekable",
                       "cannot go back more than %d bytes in an upload; give the library a std::stringstream",
                       int{putback_bytes});
            throw_if_failed(call);
        }
        return traits_type::eof();
    }
    /** A large read bypasses the buffer. */
    std::streamsize xsgetn(char *to, std::streamsize size) override {
        std::streamsize done = std::streambuf::xsgetn(to, size < egptr() - gptr() ? size : egptr() - gptr());
        if (!call || size - done < std::streamsize{piece_bytes}) {
            return done + std::streambuf::xsgetn(to + done, size - done);
        }
        has_waited = true;
        std::streamsize direct = receive(to + done, size - done, size - done);
        std::streamsize kept = direct < putback_bytes ? direct : putback_bytes;
        keep_last(putback_bytes - kept);
        before += direct - kept;
        memcpy(gptr(), to + done + direct - kept, static_cast<size_t>(kept));
        setg(eback(), gptr() + kept, gptr() + kept);
        return done + direct;
    }
};

/** It goes bad like a file on a full disk, because an exception could cross a C library or leave a destructor. */
struct download : sequential {
    std::ostream stream{this};

    explicit download(zhit_call *running) : sequential(running, piece_bytes) {
        setp(piece.data(), piece.data() + piece.size());
    }
    void finish() {
        if (stream.bad() && std::uncaught_exceptions() == 0) { /* an exception says more */
            zhit_raise(call, "StreamFailed",
                       "cannot send the whole output of %s: its std::ostream has gone bad; to find the failed write, "
                       "call exceptions(std::ios::badbit), or call clear() if the output is complete",
                       method->plain);
        }
        sync();
    }
    int sync() override {
        auto length = static_cast<size_t>(pptr() - pbase());
        before += pptr() - pbase();
        setp(pbase(), epptr());
        return call ? zhit_send(call, pbase(), length) : 0;
    }
    /** Whole pieces bypass the buffer. They keep their size, because a replay compares them. */
    std::streamsize xsputn(const char *from, std::streamsize size) override {
        constexpr std::streamsize whole = piece_bytes;
        std::streamsize done = (epptr() - pptr()) % whole;
        if (!call || size - done < whole) {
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
        if (has_ended() || sync() != 0) {
            return traits_type::eof();
        }
        return next == traits_type::eof() ? 0 : sputc(traits_type::to_char_type(next));
    }
};

template <class Buffer> struct stream_argument {
    Buffer *buffer;

    stream_argument(zhit_call *call, int) {
        auto &ring = extras_of(call).streams;
        size_t count = extras_of(call).stream_count++;
        auto &place = count < ended_streams_max ? ring.emplace_back() : ring[count % ended_streams_max];
        place.reset(buffer = new Buffer(call));
        buffer->state = &buffer->stream;
    }
    ~stream_argument() {
        buffer->finish();
        buffer->end();
    }
    auto &get() {
        return buffer->stream;
    }
};

template <> struct argument<std::istream &> : stream_argument<upload> {
    using stream_argument::stream_argument;
    static std::string type(usage) {
        return "stream";
    }
    static constexpr int count = 1;
    static constexpr bool is_keepable = false;
    static constexpr parameter_facts facts = {type, false, always<false>};
};

template <> struct argument<std::ostream &> : stream_argument<download>, not_passed {
    using stream_argument::stream_argument;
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
            throw error("TooLarge", "cannot read the stream: it has more than " + std::to_string(most) +
                                        " bytes; pass a higher limit to zhit::read_all, or read it in parts");
        }
    }
    return bytes;
}

} // namespace zhit
