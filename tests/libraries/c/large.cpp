/* The server of test_large.py. */
#include "zhit.hpp"

struct Picture {
    std::vector<char> pixels;
};

static size_t released;

struct Lease {
    std::vector<int> ids;
    ~Lease() {
        released += ids.size();
    }
};

int main() {
    zhit::server server;
    server.record<Picture>("Picture").field("pixels", &Picture::pixels).field("again", &Picture::pixels);
    server.record<Lease>("Lease").field("ids", &Lease::ids);
    server.function("lease(count)", [](size_t count) { return Lease{std::vector<int>(count)}; });
    server.function("released()", [] { return released; });
    static Picture lasting{std::vector<char>(100000)};
    server.function("lasting_record()", []() -> Picture && { return std::move(lasting); });
    server.function("lasting_vector()", []() -> std::vector<char> && { return std::move(lasting.pixels); });
    server.function("pid()", getpid);
    server.function("view(body)", [](zhit::view<const char> body) { return body; });
    server.function("copy(body)", [](std::vector<char> body) { return body; });
    server.function("picture(body)", [](std::vector<char> body) { return Picture{std::move(body)}; });
    server.function("negate(numbers)", [](zhit::view<double> numbers) {
        for (double &number : numbers) {
            number = -number;
        }
        return numbers;
    });
    server.function("zeros(size)", [](zhit_call *call, size_t size) {
        zhit_return_view(call, "bytes", zhit_alloc(call, size), size);
    });
    server.function(
        "pipe(body, size)",
        [](std::istream &body, int size, std::ostream &out) {
            std::vector<char> block(static_cast<size_t>(size));
            while (body.read(block.data(), size).gcount() > 0) {
                out.write(block.data(), body.gcount());
            }
            body.clear();
            return std::array<int64_t, 2>{body.tellg(), out.tellp()};
        },
        zhit::counts_position);
    return server.serve();
}
