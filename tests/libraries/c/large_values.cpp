// The server of test_limits.py, and of the tests of large values in .NET, Node and PHP.
#include "zhit.hpp"

#include <cmath>
#include <set>

struct Image {
    std::vector<uint16_t> pixels;
    std::pair<int, int> size;
};

struct Series {
    std::vector<double> values;
    std::vector<std::optional<double>> gaps;
};

struct Failing {
    int at;
    Failing begin() const {
        return {0};
    }
    Failing end() const {
        return *this;
    }
    void operator++() {
        at++;
    }
    bool operator!=(Failing other) const {
        return at != other.at;
    }
    std::tuple<std::string, std::vector<char>, std::vector<uint64_t>> operator*() const {
        return {std::string(70000, 'x'), {'b'}, {at == 1 ? UINT64_MAX : 0}};
    }
};

template <class T> static void echo(zhit::server &server, const char *signature) {
    server.function(signature, [](T value) { return value; });
}

static std::string repeated(const std::string &piece, size_t times) {
    std::string text;
    for (text.reserve(piece.size() * times); times > 0; times--) {
        text += piece;
    }
    return text;
}

int main() try {
    zhit::server server;
    server.record<Image>("Image").field("pixels", &Image::pixels).field("size", &Image::size);
    server.record<Series>("Series").field("values", &Series::values).field("gaps", &Series::gaps);
    echo<std::vector<char>>(server, "bytes(value)");
    echo<std::vector<uint8_t>>(server, "uint8s(value)");
    echo<std::vector<uint16_t>>(server, "uint16s(value)");
    echo<std::vector<int64_t>>(server, "int64s(value)");
    echo<std::vector<double>>(server, "doubles(value)");
    echo<std::vector<std::vector<double>>>(server, "rows(value)");
    echo<std::vector<std::vector<char>>>(server, "chunks(value)");
    echo<std::set<int>>(server, "set(value)");
    echo<Image>(server, "image(value)");
    echo<Series>(server, "series(value)");
    server.function("middle(point)", [](std::tuple<float, float, float> point) { return std::get<1>(point); });
    server.function("is_negative(values)",
                    [](zhit::view<const double> values) { return std::signbit(*values.begin()); });
    server.function("zeros(count)", [](size_t count) { return std::vector<char>(count); });
    server.function("crash(values)", [](zhit::view<const double>) { std::_Exit(1); });
    server.function("text(piece, times)", repeated, zhit::lossy);
    server.function("texts(piece, times, count)", [](const std::string &piece, size_t times, size_t count) {
        return std::vector<std::string>(count, repeated(piece, times));
    });
    server.function("mixed(key, size, numbers)", [](const std::string &key, size_t size, size_t numbers) {
        std::map<std::string, std::string> map{{key, std::string(size, 'x')}};
        return std::tuple(std::vector<char>{'a'}, map, std::vector<bool>(numbers), std::vector<char>{'z'});
    });
    server.generator("failing()", [] { return Failing{3}; });
    return server.serve();
} catch (...) {
    return 1;
}
