/* The methods that library.c and library.py also have. */
#include "zhit.hpp"

#include <numeric>

struct Counter {
    int sum = 0;
    int add(int number) { return sum += number; }
};

static int64_t copy_stream(std::istream &source, std::ostream &out) {
    std::array<char, 65536> piece{};
    int64_t size = 0;
    while (source.read(piece.data(), piece.size()).gcount() > 0) {
        out.write(piece.data(), source.gcount());
        size += source.gcount();
    }
    return size;
}

static void half(std::ostream &out) {
    out << "half" << std::flush;
    throw zhit::error("Broken", "no second half");
}

static void hang(zhit_call *call) {
    while (!zhit_cancelled(zhit_hit_of(call))) {
        usleep(1000);
    }
}

static std::vector<int> countdown(int start) {
    std::vector<int> numbers(static_cast<size_t>(start));
    std::iota(numbers.rbegin(), numbers.rend(), 1);
    return numbers;
}

int main() {
    zhit::server server;
    server.type<Counter>("Counter").method("add(number)", &Counter::add);
    server.function("subtract(a, b)", [](int64_t a, int64_t b) { return a - b; });
    server.function("price()", [] { return 19.99; });
    server.function("invert(bits)", [](uint64_t bits) { return ~bits; });
    server.function("invert_in_list(bits)", [](uint64_t bits) { return std::vector<uint64_t>{~bits}; });
    server.function("invert_in_pair(bits)", [](uint64_t bits) { return std::pair(0, ~bits); });
    server.function("say(to)", [](const std::string &to) { return to; });
    server.function("raw(data)", [](const std::vector<char> &data) { return data; });
    server.function("nothing()", [] {});
    server.function("fail(why)", [](const std::string &why) { throw zhit::error("Broken", why); });
    server.function("hang()", hang);
    server.function("create()", [] { return std::make_unique<Counter>(); });
    server.function("copy(source)", copy_stream);
    server.function("unwritten(result)", [](int result, std::ostream &out) { return out.flush(), result; });
    server.function("half()", half);
    server.generator("countdown(start)", countdown);
    return server.serve();
}
