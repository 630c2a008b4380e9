// Returns each kind of value, and writes whatever it takes into a ledger. store.py has the same methods.
#include "zhit.hpp"

#include <chrono>
#include <cmath>
#include <map>
#include <optional>

namespace {

enum class Colour : uint8_t { red, green };
enum class Rights : uint8_t { read = 1, write = 2, remove = 4, all = 7 };
using Blob = std::vector<std::byte>;

struct Line {
    std::string name;
    int64_t count;
    Blob image;
};

struct Cart {
    int64_t count;
};

struct Tree {
    std::vector<Tree> branches;
};

std::vector<std::string> ledger;
std::vector<int64_t> stock;

struct Show {
    std::string operator()(const std::string &text) const {
        return std::to_string(std::hash<std::string>()(text));
    }
    std::string operator()(const Line &line) const {
        return (*this)(line.name) + (*this)(line.count) + (*this)(line.image);
    }
    std::string operator()(const std::shared_ptr<Cart> &cart) const {
        return (*this)(cart->count);
    }
    std::string operator()(std::chrono::seconds time) const {
        return (*this)(time.count());
    }
    std::string operator()(const std::optional<int> &number) const {
        return number ? (*this)(*number) : "null";
    }
    template <class A, class B> std::string operator()(const std::pair<A, B> &pair) const {
        return (*this)(pair.first) + (*this)(pair.second);
    }
    template <class T> std::string operator()(const T &value) const {
        if constexpr (std::is_class_v<T>) {
            std::string items;
            for (const auto &item : value) {
                items += (*this)(item);
            }
            return (*this)(items);
        } else if constexpr (std::is_enum_v<T>) {
            return (*this)(static_cast<int>(value));
        } else {
            return std::to_string(value) + " ";
        }
    }
};

template <class T> T take(T value) {
    ledger.push_back(Show()(value));
    return value;
}

template <class F> void add_kind(zhit::server &server, const std::string &name, F make) {
    server.function(name + "(size)", make).function("take_" + name + "(value)", take<decltype(make(0))>);
}

template <class F> auto list_of(int size, F make) {
    std::vector<decltype(make(0))> items;
    items.reserve(static_cast<size_t>(size));
    for (int number = 0; number < size; number++) {
        items.push_back(make(number));
    }
    return items;
}

Blob blob(int size) {
    return Blob(static_cast<size_t>(size), static_cast<std::byte>(size));
}

Line line(int size) {
    return {"result", size, blob(size % 7)};
}

std::shared_ptr<Cart> cart(int size) {
    return std::make_shared<Cart>(Cart{size});
}

std::string text(int size) {
    std::string whole;
    for (int number = 0; number < size; number++) {
        whole += "{\"$\":\"bytes\",\"v\":0}é\n";
    }
    return whole;
}

Tree tree(int depth) {
    return depth > 0 ? Tree{{tree(depth - 1)}} : Tree{};
}

} // namespace

int main() { // NOLINT(bugprone-exception-escape)
    zhit::server server;
    server.doc = "A \"store\".\nIt sells tea.";
    server.enumeration<Colour>("Colour", "A colour.").value("RED", Colour::red).value("GREEN", Colour::green);
    server.enumeration<Rights>("Rights")
        .flags()
        .value("ALL", Rights::all)
        .value("READ", Rights::read)
        .value("WRITE", Rights::write)
        .value("DELETE", Rights::remove);
    server.record<Line>("Line", "A line.").field("name", &Line::name).field("count", &Line::count).field("image", &Line::image);
    server.record<Tree>("Tree").field("branches", &Tree::branches);
    server.type<Cart>("Cart", "A cart.")
        .constructor<int64_t>("Cart(count)", "Makes a cart.")
        .field("count", &Cart::count, zhit::read_only, "Its count.")
        .generator("each()", [](const Cart &self) { return std::vector<int64_t>{self.count}; }, "Walks.")
        .method("add(number)", [](Cart &self, int64_t number) { return self.count += number % 10; }, "Adds.");
    server.function("ledger()", [] { return std::exchange(ledger, {}); }, "Empties the ledger.");
    server.function("fail(size)", [](int) { throw zhit::error("Failure", "as asked"); });
    server.function("take_both(first, second)", [](const Blob &first, const Blob &second) { return take(std::pair(first, second)); });
    server.function("numbers(size)", [](int size) -> const auto & { return stock = list_of(size, [](int64_t number) { return number; }); });
    server.function("take_numbers(value)", take<std::vector<int64_t>>);
    server.function("tree(depth)", tree).function("take_tree(value)", [](const Tree &) {});
    add_kind(server, "number", [](int size) { return static_cast<int64_t>(std::pow(size, 7)); });
    add_kind(server, "real", [](int size) { return size ? size / 4.0 : HUGE_VAL; });
    add_kind(server, "text", text);
    add_kind(server, "blob", blob);
    add_kind(server, "shorts", [](int size) { return list_of(size, [](int number) { return static_cast<uint16_t>(number); }); });
    add_kind(server, "words", [](int size) { return list_of(size, [](int number) { return "w" + std::to_string(number); }); });
    add_kind(server, "line", line);
    add_kind(server, "lines", [](int size) { return list_of(size, line); });
    add_kind(server, "colour", [](int size) { return static_cast<Colour>(size % 2); });
    add_kind(server, "rights", [](int size) { return static_cast<Rights>(size % 8); });
    add_kind(server, "maybe", [](int size) { return size % 2 ? std::optional(size) : std::nullopt; });
    add_kind(server, "pair", [](int size) { return std::pair(blob(size), std::chrono::seconds(size)); });
    add_kind(server, "prices", [](int size) { return std::map<std::string, int64_t>{{"$", size}, {"v", 0}}; });
    add_kind(server, "cart", cart);
    add_kind(server, "carts", [](int size) { return list_of(size % 4, cart); });
    return server.serve();
}
