// The server of dotnet/native.py and java/native.py.

#include "zhit.hpp"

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

int main() {
    zhit::server server;
    server.record<Word>("Word").field("text", &Word::text).field("box", &Word::box).field("font_size", &Word::font_size);
    server.type<Page>("Page").method("words()", [](const Page &page) { return page.words; });
    server.type<Fuse>("Fuse");
    server.function("typeset(words)", [](std::vector<Word> words) { return std::make_unique<Page>(Page{words}); });
    server.function("channels(samples)", [](std::map<std::string, std::vector<float>> samples) { return samples; });
    server.function("pixels(values)", [](std::vector<uint8_t> values) { return values; });
    server.function("firstOf(a, b)", [](std::optional<int> a, std::optional<int> b) { return a ? a : b; });
    server.function("rest()", [] {});
    server.function("fuse()", [] { return std::make_unique<Fuse>(); });
    return server.serve();
}
