/* A server with each type that C++ can declare. */
#include "zhit.hpp"

#include <chrono>
#include <istream>
#include <ostream>
#include <set>

enum class Color : uint8_t { red = 0, green = 1, unlisted = 7 };
enum class Mode : uint8_t { read = 1, write = 2 };
enum class Wide : int64_t { low = 1, high = int64_t{1} << 60 };
struct Word {
    std::string text;
    std::array<double, 2> box;
    std::optional<int> size;
    Color color;
};
struct Shape {
    Shape() { alive++; }
    Shape(const Shape &) = delete;
    Shape &operator=(const Shape &) = delete;
    virtual ~Shape() { alive--; }
    static inline thread_local int alive = 0;
};
struct Square : Shape {};
struct Opaque {};

template <class T> static T echo(T value) { return value; }

static void bind_values(zhit::server &server) {
    server.enumeration<Color>("Color").value("red", Color::red).value("green", Color::green);
    server.enumeration<Mode>("Mode").value("read", Mode::read).value("write", Mode::write).flags();
    server.enumeration<Wide>("Wide").value("low", Wide::low).value("high", Wide::high).flags();
    auto word = server.record<Word>("Word");
    word.field("text", &Word::text).field("box", &Word::box).field("size", &Word::size).field("color", &Word::color);
    server.function("subtract(a, b = 1)", [](int a, int b) { return a - b; });
    server.function("integer(value)", echo<int64_t>);
    server.function("uint8s(value)", echo<std::vector<uint8_t>>);
    server.function("int16s(value)", echo<std::vector<int16_t>>);
    server.function("ints(value)", echo<std::vector<int>>);
    server.function("int64s(value)", echo<std::vector<int64_t>>);
    server.function("floats(value)", echo<std::map<std::string, std::vector<float>>>);
    server.function("numbers(value)", echo<std::set<int64_t>>);
    server.function("pair(value)", echo<std::pair<std::string, std::vector<char>>>);
    server.function("words(value)", echo<std::vector<Word>>);
    server.function("mode(value)", echo<Mode>);
    server.function("writing()", [] { return Mode::write; });
    server.function("wide(value)", echo<Wide>);
    server.function("time(value)", echo<std::chrono::system_clock::time_point>);
    server.function("span(value)", echo<std::chrono::microseconds>);
    server.function("unlisted()", [] { return Color::unlisted; });
    server.function("no_text()", []() -> const char * { return nullptr; });
}

int main() try {
    zhit::server server;
    bind_values(server);
    server.exception<std::out_of_range>("NoSuchPage");
    server.function("fail()", [] { throw std::out_of_range("it has 9 pages"); });
    server.type<Shape>("Shape").method("corners()", [](const Shape &) { return 4; });
    server.type<Square, Shape>("Square").method("save()", [](const Square &) { return std::string("saved"); });
    server.type<Opaque>("Opaque").constructor<>("opaque()");
    server.function("shape()", []() -> std::unique_ptr<Shape> { return std::make_unique<Square>(); });
    server.function("no_shape()", [] { return std::unique_ptr<Shape>(); });
    server.function("count(shapes)", [](const std::vector<Shape *> &shapes) { return static_cast<int>(shapes.size()); });
    server.function("alive()", [] { return Shape::alive; });
    server.generator("modes()", [] { return std::vector<std::set<int>>{{1}, {2, 3}}; });
    server.function("copy(source)", [](std::istream &source, std::ostream &out) { out << source.rdbuf(); });
    server.function("wait()", [](zhit::progress &progress) {
        while (!progress.cancelled()) {
            progress.report(1, 2, "half");
        }
    });
    return server.serve();
} catch (...) {
    return 1;
}
