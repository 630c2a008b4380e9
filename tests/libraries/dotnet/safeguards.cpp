// The server of test_safeguards.py, and of the tests of closing in PHP.
// With an argument, this is the next release: it inserts, removes, renames and swaps parameters.

#include "zhit.hpp"
#include <cstdint>
#include <fstream>

enum class Colour : std::uint8_t { red = 1, blue = 7 };
struct Doc {};
struct Report {
    std::string path;
    ~Report() { usleep(300000); std::ofstream(path) << "whole"; }
};

int main(int count, char **) {
    const bool is_next = count > 1;
    const auto join = [](int a, int b, int c) { return std::to_string(a) + " " + std::to_string(b) + " " + std::to_string(c); };
    zhit::server server;
    server.enumeration<Colour>("Colour").value("red", Colour::red).value("blue", Colour::blue);
    server.type<Doc>("Doc").method(is_next ? "crop(height, width)" : "crop(width, height)", [](Doc &, int a, int b) { return a - b; });
    server.function("load()", [] { return std::make_unique<Doc>(); });
    server.function(is_next ? "render(page, rotate = 0, dpi = 72)" : "render(page, dpi = 72, spare = 0)", join);
    server.function(is_next ? "scale(page, resolution, spare = 0)" : "scale(page, dpi, spare = 0)", join);
    server.function(is_next ? "print(page, copies = 1, spare = 0)" : "print(page, dpi = 72, copies = 1)", join);
    server.function("note(text)", [notes = std::make_shared<std::string>()](const std::string &text) { return *notes += text; });
    server.function("mix(list, array, colours)", [join](std::vector<double> list, std::vector<int> array, std::vector<Colour> colours) {
        return join(static_cast<int>(list.at(0)), array.at(0), static_cast<int>(colours.at(0)));
    });
    server.type<Report>("Report");
    server.function("report(path)", [](std::string path) { return std::unique_ptr<Report>(new Report{std::move(path)}); });
    server.function("stall(path)", [](const std::string &path) {
        while (!std::ifstream(path)) {
            usleep(10000);
        }
    });
    server.function("crash()", [] { abort(); });
    return server.serve();
}
