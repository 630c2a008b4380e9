// The server that the clients' READMEs call.
#include "zhit.hpp"

#include <map>

struct Line {
    std::string item;
    int count;
};

double price(const std::string &item) {
    static const std::map<std::string, double> prices{{"tea", 2.5}, {"jam", 3.25}};
    const auto found = prices.find(item);
    if (found == prices.end()) {
        throw zhit::error("UnknownItem", "we don't sell " + item);
    }
    return found->second;
}

class Cart {
    std::vector<Line> contents;
    double sum = 0;

public:
    void add(const std::string &item, int count) {
        sum += price(item) * count;
        contents.push_back({item, count});
    }

    void load(std::istream &list) {
        for (Line line; list >> line.count >> line.item;) {
            add(line.item, line.count);
        }
    }

    void invoice(std::ostream &out) const {
        for (const Line &line : contents) {
            out << line.count << " x " << line.item << '\n';
        }
    }

    std::vector<Line> lines() const { return contents; }
    double total() const { return sum; }
};

int main() {
    zhit::server server;
    server.record<Line>("Line").field("item", &Line::item).field("count", &Line::count);
    server.type<Cart>("Cart")
        .method("add(item, count)", &Cart::add)
        .method("lines()", &Cart::lines)
        .method("total()", &Cart::total)
        .method("load(list)", &Cart::load)
        .method("invoice()", &Cart::invoice);
    server.function("price(item)", price);
    server.function("cart()", [] { return Cart(); });
    return server.serve();
}
