// The library behind `zhit serve`.
#include "library.hpp"
#include "zhit.hpp"

using library::Article;
using library::Cart;

static zhit::view<double> halve(Cart &, zhit::view<double> values) {
    library::halve(values);
    return values;
}

static int64_t upload(Cart &cart, std::istream &source) {
    std::vector<char> buffer(library::piece_bytes);
    int64_t stored = 0;
    while (source) {
        source.read(buffer.data(), library::piece_bytes);
        stored = cart.store(buffer.data(), source.gcount());
    }
    return stored;
}

static void download(Cart &, int64_t size, std::ostream &target) {
    for (; size > 0 && target; size -= library::piece_bytes) {
        target.write(library::piece.data(), library::piece_bytes);
    }
}

int main() {
    zhit::server server;
    server.record<Article>("Article")
        .field("number", &Article::number)
        .field("title", &Article::title)
        .field("price", &Article::price)
        .field("available", &Article::available);
    server.type<Cart>("Cart")
        .constructor<>("cart()")
        .method("put(title, amount, price)", &Cart::put)
        .method("catalog()", [](Cart &) -> const std::vector<Article> & { return library::articles; })
        .method("halve(values)", &halve)
        .method("echo(body)", [](Cart &, zhit::view<const char> body) { return body; })
        .method("upload(source)", &upload)
        .method("download(size)", &download);
    return server.serve();
}
