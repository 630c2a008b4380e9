// The C++ server of test_later.py, test_exact.py, test_sessions.py and test_commits.py. It records in the file "log" what has run.

#include "zhit.hpp"
#include <cstdint>
#include <fstream>
#include <numeric>

namespace {
void note(const std::string &line) { std::ofstream("log", std::ios::app) << line << '\n'; }

enum class Size : std::uint8_t { small = 5, large = 7 };
struct Cart {
    double total = 0;
    ~Cart() { note("destroyed"); }
};
struct Journal {};
enum class Moved : std::uint8_t { list = 1, read = 2, write = 4 };
struct Line {
    int count;
    int price;
};
} // namespace

int main() {
    zhit::server server;
    server.enumeration<Size>("Size").value("small", Size::small).value("large", Size::large);
    server.type<Cart>("Cart")
        .method("put(count, price)", [](Cart &cart, int count, double price) { return cart.total += count * price; })
        .method("pack(size)", [](Cart &, Size size) { return static_cast<int>(size); });
    server.function("cart()", [] { return std::make_unique<Cart>(); });
    server.function("total(cart)", [](Cart &cart) { return cart.total; });
    server.function("sum(numbers)", [](const std::vector<double> &numbers) { return std::accumulate(numbers.begin(), numbers.end(), 0.0); });
    server.function("twice(numbers)", [](std::vector<double> numbers) {
        for (double &number : numbers) {
            number *= 2;
        }
        return numbers;
    });
    server.record<Line>("Line").field("count", &Line::count).field("price", &Line::price);
    server.function("add(lines)", [](const std::vector<Line> &lines) { return lines.at(0).count * lines.at(0).price; });
    server.enumeration<Moved>("Moved").flags().value("list", Moved::list).value("read", Moved::read).value("write", Moved::write);
    server.function("moved(bits)", [](int bits) { return static_cast<Moved>(bits); });
    server.function("twoMoved(bits)", [](int bits) { return std::pair(static_cast<Moved>(bits), static_cast<Moved>(bits)); });
    server.generator("allMoved()", [] { return std::vector{Moved::read}; });
    server.function("bits(flags)", [](Moved flags) { return static_cast<int>(flags); });
    server.function("note(text)", [](const std::string &text) { note(text); });
    server.function("fail()", [] { throw std::runtime_error("sold out"); });
    server.type<Journal>("Journal", [](Journal *journal) {
        const std::unique_ptr<Journal> owner(journal);
        throw std::runtime_error("disk full");
    });
    server.function("spoil()", [] { return std::make_unique<Journal>().release(); }, zhit::owned);
    server.function("crash()", [] { abort(); });
    server.function("stall()", [] {
        while (!std::ifstream("go")) {
            usleep(10000);
        }
    });
    return server.serve();
}
