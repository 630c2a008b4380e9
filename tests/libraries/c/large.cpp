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

/* A library's only buffer, which the next call overwrites. */
static std::vector<char> canvas(20000);

static zhit::view<const char> draw() {
    memset(canvas.data(), 'a', canvas.size() - 1);
    return {canvas.data(), canvas.size() - 1};
}

static int overwrite() {
    memset(canvas.data(), 'b', canvas.size() - 1);
    return 0;
}

/* Overwrites the canvas after the results before it. */
struct Overwrite {};

template <> struct zhit::convert<Overwrite> {
    static int to_page(const Overwrite &) {
        return overwrite();
    }
};

struct Drawing {
    zhit::view<const char> pixels = draw();
    std::string_view text{pixels.data(), pixels.size()};
};

static void bind_borrowed(zhit::server &server) {
    server.record<Drawing>("Drawing").field("pixels", &Drawing::pixels).field("text", &Drawing::text);
    server.function("overwritten()", [] { return std::pair(draw(), Overwrite()); }, zhit::borrowed);
    server.function("lend_view()", draw, zhit::borrowed);
    server.function(
        "lend_numbers()",
        [] { return zhit::view<const uint8_t>(reinterpret_cast<const uint8_t *>(draw().data()), draw().size()); },
        zhit::borrowed);
    server.function("lend_text()", [] { return Drawing().text; }, zhit::borrowed, zhit::as_bytes);
    server.function("lend_pointer()", [] { return draw().data(); }, zhit::borrowed);
    server.function("lend_reference()", []() -> std::vector<char> & { return draw(), canvas; }, zhit::borrowed);
    server.function("lend_record()", [] { return Drawing(); }, zhit::borrowed);
    server.function("lend_list()", [] { return std::vector{std::optional(draw())}; }, zhit::borrowed);
    server.generator("lend_items()", [] { return std::vector{draw()}; }, zhit::borrowed);
    server.function("lend_in_c()",
                    [](zhit_call *call) { zhit_return_view(call, "bytes", draw().data(), draw().size()); });
}

int main(int word_count, char **) {
    zhit::server server;
    bind_borrowed(server);
    if (word_count > 1) {
        server.options.around = [](zhit_call *call) {
            draw();
            zhit_run(call);
            overwrite(); /* as another slot would, once it has the lock */
        };
    }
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
