/* Returns the same records in both forms, for the tests of each client. */
#include "zhit.hpp"

struct Part {
    int size;
    std::string unit;
};

struct Row {
    int id;
    int64_t big;
    double price;
    bool active;
    std::string name;
    std::optional<int64_t> count;
    std::optional<double> weight;
    std::optional<bool> checked;
    std::optional<std::string> note;
    std::vector<Part> parts;
};

struct Shelf {
    std::vector<Part> top_parts, rest;
};

/** Text in arguments has no 0 bytes, so U+0001 stands for them. */
static std::vector<Row> with_zeros(std::vector<Row> rows) {
    for (Row &row : rows) {
        for (char &letter : row.name) {
            letter = letter == 1 ? '\0' : letter;
        }
    }
    return rows;
}

int main() {
    zhit::server server;
    server.record<Part>("Part").field("size", &Part::size).field("unit", &Part::unit);
    server.record<Row>("Row")
        .field("id", &Row::id)
        .field("big", &Row::big)
        .field("price", &Row::price)
        .field("active", &Row::active)
        .field("name", &Row::name)
        .field("count", &Row::count)
        .field("weight", &Row::weight)
        .field("checked", &Row::checked)
        .field("note", &Row::note)
        .field("parts", &Row::parts);
    server.function("as_columns(rows)", with_zeros);
    /* A list whose items may be null has no columns. */
    server.function("as_objects(rows)", [](std::vector<Row> rows) {
        rows = with_zeros(std::move(rows));
        return std::vector<std::optional<Row>>(rows.begin(), rows.end());
    });
    server.record<Shelf>("Shelf").field("top_parts", &Shelf::top_parts).field("rest", &Shelf::rest);
    server.function("shelf(parts)", [](std::vector<Part> parts) { return Shelf{parts, parts}; });
    server.function("pair(parts)", [](std::vector<Part> parts) { return std::make_tuple(parts, parts); });
    return server.serve();
}
