// The server of test_native.py, and of the tests of batches in Java, Node, PHP and Python.

#include "zhit.hpp"

#include <atomic>
#include <chrono>
#include <cstdlib>

struct Word {
    std::string text;
    std::array<double, 2> box;
    std::optional<int> font_size;
};

struct Page {
    std::vector<Word> words;
};

// Only a page that waits for the destructor can notice this exit.
struct Fuse {
    ~Fuse() { std::_Exit(1); }
};

static std::atomic<int> alive;

struct Token {
    int number;
    explicit Token(int own) : number(own) { alive++; }
    ~Token() { alive--; }
};

// A range that creates each token only when it is read.
struct Tokens {
    int at;
    Tokens begin() const { return {0}; }
    Tokens end() const { return *this; }
    void operator++() { at++; }
    bool operator!=(Tokens other) const { return at != other.at; }
    std::pair<int, std::shared_ptr<Token>> operator*() const { return {at, std::make_shared<Token>(at)}; }
};

enum class Weight { thin, semi_bold };

int main() {
    zhit::server server;
    server.record<Word>("Word").field("text", &Word::text).field("box", &Word::box).field("font_size", &Word::font_size);
    server.type<Page>("Page").method("words()", [](const Page &page) { return page.words; });
    server.type<Fuse>("Fuse");
    server.function("typeset(words)", [](std::vector<Word> words) { return std::make_unique<Page>(Page{words}); });
    server.function("floats(values)", [](std::vector<float> values) { return values; });
    server.function("shorts(values)", [](std::vector<int16_t> values) { return values; });
    server.function("channels(samples)", [](std::map<std::string, std::vector<float>> samples) { return samples; });
    server.function("pixels(values)", [](std::vector<uint8_t> values) { return values; });
    server.function("firstOf(a, b)", [](std::optional<int> a, std::optional<int> b) { return a ? a : b; });
    server.function("maybe()", [] { return std::pair(1, std::optional<int>()); });
    server.function("rest()", [] {});
    server.function("fuse()", [] { return std::make_unique<Fuse>(); });
    server.type<Token>("Token").method("number()", [](const Token &token) { return token.number; });
    server.generator("tokens(count)", [](int count) { return Tokens{count}; });
    server.function("alive()", [] { return alive.load(); });
    server.enumeration<Weight>("Weight").value("thin", Weight::thin).value("semi_bold", Weight::semi_bold);
    server.function("weight(value)", [](Weight value) { return value; });
    server.function("later(time, span)", [](std::chrono::system_clock::time_point time, std::chrono::microseconds span) {
        return std::pair(time + span, span);
    });
    return server.serve();
}
