/* A server for 0.6.0, which test_programs_of_0_6.py calls. It compiles with the headers of that release, too. */
#include "zhit.hpp"

#include <istream>
#include <ostream>

struct Row {
    int id = 0;
    int columns = 3;
    Row() = default;
    Row(const Row &) = delete;
};

/** It reuses one row. */
struct Cursor {
    Row row;
    struct iterator {
        Row *row;
        int at;
        Row &operator*() const {
            row->id = at;
            return *row;
        }
        void operator++() {
            at++;
        }
        bool operator!=(const iterator &other) const {
            return at != other.at;
        }
    };
    iterator begin() {
        return {&row, 1};
    }
    iterator end() {
        return {&row, 41};
    }
};

/** Its iterator contains the row. */
struct Scan {
    struct iterator {
        std::shared_ptr<int> at = std::make_shared<int>(0);
        alignas(Row) char row[sizeof(Row)] = {};
        Row *operator*() {
            return new (row) Row;
        }
        void operator++() {
            ++*at;
        }
        bool operator!=(const iterator &) const {
            return *at < 40;
        }
    };
    iterator begin() {
        return {};
    }
    iterator end() {
        return {};
    }
};

struct Config {
    int dpi = 300;
};

enum class Style {
    bold = 1,
    italic = 2,
    underline = 4
};

int main() {
    zhit::server server;
    server.type<Row>("Row").field("id", &Row::id).field("columns", &Row::columns);
    server.type<Cursor>("Cursor").constructor<>("cursor()").generator("rows()", zhit::borrowed);
    server.type<Scan>("Scan").constructor<>("scan()").generator("rows()", zhit::borrowed);
    server.type<Config>("Config").field("dpi", &Config::dpi);
    server.function("config()", []() -> std::shared_ptr<const Config> { return std::make_shared<Config>(); });
    server.enumeration<Style>("Style").flags().value("bold", Style::bold).value("italic", Style::italic);
    server.function("bits(style)", [](Style style) { return static_cast<int>(style); });
    server.function("prompt(body)", [](std::istream &in, std::ostream &out) {
        if (in.rdbuf()->in_avail() == 0) {
            out << "name?" << std::flush;
        }
        std::string name;
        std::getline(in, name);
        return name;
    });
    server.function("header(body)", [](std::istream &in) { return in.get(); });
    server.function("refuse(body)", [](std::istream &) { throw zhit::error("BadHeader", "no PDF"); });
    return server.serve();
}
