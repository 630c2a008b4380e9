/* The server of dotnet/test_compact.py. With an argument, it ignores `compact`, which is optional for a server. */
#include "zhit.hpp"

#include <random>

using Pixels = std::vector<uint16_t>;
using Texts = std::vector<std::string>;

struct Scan {
    Pixels pixels;
    Texts words;
};

struct Gray {
    int level;
};

template <> struct zhit::convert<Gray> {
    static Gray from_page(int level) {
        return {level};
    }
    static int to_page(Gray gray) {
        return gray.level;
    }
};

static size_t length_for(unsigned seed) {
    const std::array<size_t, 7> lengths = {0, 1, 2, 127, 128, 300, 8192};
    return lengths.at(seed % lengths.size());
}

static Pixels pixels(unsigned seed) {
    std::mt19937 random(seed);
    Pixels all(length_for(seed));
    for (uint16_t &pixel : all) {
        pixel = static_cast<uint16_t>(random() % (seed % 2 == 0 ? 65536 : 128));
    }
    return all;
}

/** Two of three lists have one text that a buffer cannot hold. */
static Texts texts(unsigned seed) {
    const Texts pieces = {"a", "two words", "\"", "\\", "\n", "\x7f", "\u00e4", "\ufeff", "\U0001f600"};
    const Texts odd = {"", std::string(1, '\0'), seed % 2 == 0 ? "\xff" : "\xed\xa0\x80"};
    std::mt19937 random(seed);
    Texts all(length_for(seed));
    for (std::string &text : all) {
        for (auto count = random() % 4; count > 0; count--) {
            text += pieces[random() % pieces.size()];
        }
    }
    if (!all.empty()) {
        all[random() % all.size()] += odd[seed % odd.size()];
    }
    return all;
}

static std::vector<Scan> scans(unsigned seed) {
    std::vector<Scan> all(seed % 2 == 0 ? 2 : ZHIT_COLUMNS_FROM);
    all.back() = {pixels(seed), texts(seed)};
    return all;
}

static auto nested(unsigned seed) {
    return std::map<std::string, std::pair<std::optional<Pixels>, Texts>>{{"$", {pixels(seed), texts(seed)}},
                                                                          {"a", {}}};
}

static void ignore_compact(zhit_call *call) {
    call->accepts_compact = 0;
    zhit_run(call);
}

int main(int count, char ** /*words*/) try {
    zhit::server server;
    server.options.around = count > 1 ? ignore_compact : nullptr;
    server.record<Scan>("Scan").field("pixels", &Scan::pixels).field("words", &Scan::words);
    server.function("pixels(seed)", pixels);
    server.function("texts(seed)", texts, zhit::lossy);
    server.function("bytes(seed)", texts, zhit::as_bytes);
    server.function("scans(seed)", scans, zhit::lossy);
    server.function("nested(seed)", nested, zhit::lossy);
    server.function("echo(pixels, words)", [](const Pixels &own, const Texts &words) { return Scan{own, words}; });
    server.function("sum(ints, view, fixed, grays)",
                    [](const std::vector<int> &ints, zhit::view<const int> view, std::array<uint16_t, 2> fixed,
                       const std::vector<Gray> &grays) { return ints.at(1) + view[1] + fixed[1] + grays.at(1).level; });
    return server.serve();
} catch (...) {
    return 1;
}
