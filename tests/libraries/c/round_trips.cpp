/* The server of test_round_trips.py, also for Java and .NET. It checks the values that come back. */
#include "zhit.hpp"

#include <chrono>
#include <cmath>
#include <filesystem>
#include <random>
#include <set>

using namespace std::chrono;

enum class Color : int8_t {
    dark_red = -128,
    green = 127
};
enum class Mode : unsigned {
    read = 1,
    write = 2,
    all = ~0U
};
enum class Signed : int {
    low = 1,
    all = -1
};
enum class Wide : uint64_t {
    low = 1,
    all = UINT64_MAX
};
struct Font {};
struct Request {
    const char *name;
};

// clang-format off
#define FIELDS(F) \
    F(tiny, int8_t) F(octet, uint8_t) F(number, int) F(natural, unsigned) F(large, int64_t) \
    F(single, float) F(real, double) F(color, Color) F(mode, Mode) F(sign, Signed) F(wide, Wide) \
    F(text, std::string) F(view, std::string_view) F(pointer, const char *) F(path, std::filesystem::path) \
    F(utf16, std::u16string) F(utf32, std::wstring) F(bytes, std::vector<char>) F(pixels, std::vector<uint8_t>) \
    F(floats, std::vector<float>) F(truths, std::vector<bool>) F(pair, std::pair<int64_t, std::string>) \
    F(box, std::array<double, 2>) F(set, std::set<int16_t>) F(map, std::map<std::string, std::optional<Mode>>) \
    F(maybe, std::optional<int>) F(nanos, nanoseconds) F(samples, duration<int, std::ratio<1, 44100>>) \
    F(uptime, steady_clock::time_point) F(date, system_clock::time_point) F(font, std::shared_ptr<Font>)
// clang-format on

struct All {
#define DECLARE(name, ...) __VA_ARGS__ name;
    FIELDS(DECLARE)
    char code[4];
};

/** The seeds 0 and 1 give the limits of each type. */
struct Maker {
    int seed;
    std::mt19937_64 dice{static_cast<uint64_t>(seed)};

    template <class T> std::enable_if_t<std::is_arithmetic_v<T>> fill(T &value) {
        using limits = std::numeric_limits<T>;
        const T specials[] = {limits::lowest(), limits::max(), limits::denorm_min(), limits::infinity()};
        uint64_t bits = std::is_same_v<T, bool> ? dice() % 2 : dice();
        memcpy(&value, &bits, sizeof value);
        value = seed < 4 ? specials[seed] : std::isnan(static_cast<double>(value)) ? T() : value;
    }
    template <class T> std::enable_if_t<std::is_enum_v<T>> fill(T &value) {
        value = static_cast<T>(seed < 3 ? ~static_cast<uint64_t>(seed) : dice());
    }
    void fill(Color &value) {
        value = seed % 2 ? Color::green : Color::dark_red;
    }
    template <class Char> void join(std::basic_string<Char> &text, std::initializer_list<const Char *> letters) {
        for (size_t count = seed == 1 ? 70000 : static_cast<size_t>(seed % 9); count > 0; count--) {
            const Char *letter = letters.begin()[dice() % letters.size()];
            *letter ? text += letter : text += Char();
        }
    }
    void fill(std::string &text) {
        join(text, {"", "$", "\"", "\\", "\n", "ä", "\U0010ffff"});
    }
    void fill(std::u16string &text) {
        join(text, {u"", u"a", u"\uffff", u"\U0010ffff"});
    }
    void fill(std::wstring &text) {
        join(text, {L"", L"a", L"\uffff", L"\U0010ffff"});
    }
    void fill(std::string_view &text) {
        text = std::string_view("\0a\0", static_cast<size_t>(seed % 4));
    }
    void fill(const char *&text) {
        text = seed % 2 ? "ä" : nullptr;
    }
    void fill(std::filesystem::path &path) {
        path = seed % 2 ? "/ä/b c" : "";
    }
    template <class T> void fill(std::vector<T> &list) {
        for (int i = 0; i < (seed + 1) % 5; i++) {
            list.push_back(make<T>());
        }
    }
    void fill(std::pair<int64_t, std::string> &pair) {
        pair = {make<int64_t>(), make<std::string>()};
    }
    void fill(std::array<double, 2> &box) {
        box = {make<double>(), make<double>()};
    }
    void fill(std::set<int16_t> &set) {
        set = {make<int16_t>(), make<int16_t>()};
    }
    template <class T> void fill(std::map<std::string, T> &map) {
        for (const char *key : {"$", "", "ä"}) {
            seed % 3 ? fill(map[key]) : void();
        }
    }
    template <class T> void fill(std::optional<T> &value) {
        value = dice() % 2 ? std::optional(make<T>()) : std::nullopt;
    }
    void fill(nanoseconds &time) {
        time = nanoseconds(seed < 2    ? make<int64_t>()
                           : seed == 2 ? INT64_MAX / 1000 * 1000 - 1000
                                       : make<int64_t>() / 1000 * 1000);
    }
    template <class Period> void fill(duration<int, Period> &time) {
        time = duration<int, Period>(make<int>());
    }
    template <class Clock> void fill(time_point<Clock, nanoseconds> &time) {
        time = time_point<Clock, nanoseconds>(make<nanoseconds>());
    }
    void fill(std::shared_ptr<Font> &font) {
        static auto shared = std::make_shared<Font>();
        font = seed % 2 ? shared : nullptr;
    }
    template <class T> T make() {
        T value{};
        fill(value);
        return value;
    }
};

static All make(int seed) {
    Maker maker{seed};
    All all{};
#define FILL(name, ...) maker.fill(all.name);
    FIELDS(FILL)
    strcpy(all.code, seed % 2 ? "äb" : "");
    return all;
}

template <class T> static bool same(const T &got, const T &wanted) {
    return got == wanted;
}

static bool same(const char *got, const char *wanted) {
    return got && wanted ? strcmp(got, wanted) == 0 : got == wanted;
}

/** Names the fields that have changed. */
static std::string compare(int seed, const All &got) {
    All wanted = make(seed);
    std::string names = strcmp(got.code, wanted.code) == 0 ? "" : " code";
#define COMPARE(name, ...) names += same(got.name, wanted.name) ? "" : " " #name;
    FIELDS(COMPARE)
    return names;
}

int main() {
    zhit::server server;
    server.enumeration<Color>("Color").value("dark_red", Color::dark_red).value("green", Color::green);
    server.enumeration<Mode>("Mode")
        .flags()
        .value("read", Mode::read)
        .value("write", Mode::write)
        .value("all", Mode::all);
    server.enumeration<Signed>("Signed").flags().value("low", Signed::low).value("all", Signed::all);
    server.enumeration<Wide>("Wide").flags().value("low", Wide::low).value("all", Wide::all);
    server.type<Font>("Font").constructor<>("new_font()");
    auto record = server.record<All>("All").field("code", &All::code);
#define BIND(name, ...) record.field(#name, &All::name);
    FIELDS(BIND)
    server.function("make(seed)", make).function("compare(seed, all)", compare);
    server.function("make_rows(first, count)", [](int first, int count) {
        std::vector<All> rows;
        for (int i = 0; i < count; i++) {
            rows.push_back(make(first + i));
        }
        return rows;
    });
    server.function("mode(mode)", [](Mode mode) { return mode; });
    server.record<Request>("Request").field("name", &Request::name, zhit::as_bytes);
    server.function("length(request)", [](Request request) { return strlen(request.name); });
    server.function("addresses(blocks)", [](const std::vector<zhit::view<const char>> &blocks) {
        std::set<int64_t> addresses;
        for (auto block : blocks) {
            addresses.insert(reinterpret_cast<int64_t>(block.data()));
        }
        return addresses;
    });
    server.function("refuse(body)", [](std::istream &) { throw zhit::error("Refused", "bad header"); });
    return server.serve();
}
