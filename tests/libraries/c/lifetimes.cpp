/* The server of test_streams.py and test_lifetimes.py. */
#include "zhit.hpp"

#include <fstream>
#include <thread>

using Bytes = zhit::view<const char>;
using Step = std::pair<std::string, int>;

/** Returns the bytes of one operation. Only those are fixed: the size of one readsome also varies for a file. */
static std::string operate(std::istream &in, const std::string &name, int count, std::streamoff &furthest) {
    std::string text(static_cast<size_t>(count), ' ');
    std::streamsize done = 0;
    if (name == "read") {
        done = in.read(text.data(), count).gcount();
    } else if (name == "readsome") {
        for (std::streamsize more = 1; more > 0 && done < count; done += more) {
            more = in.readsome(text.data() + done, count - done);
        }
    } else if (name == "unget") {
        if (dynamic_cast<std::ifstream *>(&in)) {
            in.seekg(in.tellg()); /* after a large read, libstdc++ would go back into its stale buffer */
        }
        for (; done < count && in.tellg() > 0 && furthest - in.tellg() < 1024; done++) {
            text[static_cast<size_t>(done)] = static_cast<char>(in.unget().peek());
        }
    } else if (name == "getline") {
        std::getline(in, text);
        return text;
    } else if (name == "ignore") {
        return std::to_string(in.ignore(count, '\n').gcount());
    } else if (name == "in_avail") {
        return std::to_string(in.rdbuf()->in_avail() > 0);
    } else if (name == "putback") {
        int first = in.get();
        in.peek();
        return std::to_string(first == EOF ? first : in.putback(static_cast<char>(first)).get());
    } else {
        return std::to_string(name == "get" ? in.get() : in.peek());
    }
    return text.substr(0, static_cast<size_t>(done));
}

static std::vector<std::string> play(std::istream &in, const std::vector<Step> &steps) {
    std::vector<std::string> trace;
    std::streamoff furthest = 0;
    for (const auto &[name, count] : steps) {
        std::string result = std::to_string(std::hash<std::string>()(operate(in, name, count, furthest)));
        result += in.fail() ? " failed" : "";
        in.clear();
        furthest = std::max<std::streamoff>(furthest, in.tellg());
        trace.push_back(name + " " + result + " at " + std::to_string(in.tellg()));
    }
    return trace;
}

struct Reader {
    std::istream &in;
};
struct Writer {
    std::ostream &out;
    ~Writer() {
        out << "end" << std::flush;
    }
};

static void bind_streams(zhit::server &server) {
    server.function("play(body, steps)", play, zhit::counts_position);
    server.function("play_file(path, steps)", [](const char *path, const std::vector<Step> &steps) {
        std::ifstream file(path, std::ios::binary);
        return play(file, steps);
    });
    server.function("at_once(body)", [](std::istream &in) {
        std::vector<char> bytes(static_cast<size_t>(in.rdbuf()->in_avail()));
        return in.readsome(bytes.data(), static_cast<std::streamsize>(bytes.size()));
    });
    server.function("echo(body)", [](std::istream &in, std::ostream &out) {
        char bytes[100];
        while (in.read(bytes, 1)) {
            out.write(bytes, 1 + in.readsome(bytes + 1, sizeof bytes - 1)).flush();
        }
    });
    server.function("copy(body)", [](std::istream &in, std::ostream &out) {
        char bytes[100];
        while (in.rdbuf()->in_avail() > 0 || (out.flush() && in.peek() != EOF)) {
            out.write(bytes, in.readsome(bytes, sizeof bytes));
        }
    });
    server.function("prompt(body)", [](std::istream &in, std::ostream &out) {
        if (in.rdbuf()->in_avail() == 0) {
            out << "name?" << std::flush;
        }
        std::string name;
        std::getline(in, name);
        return name;
    });
    server.function("replace(body)", [](std::istream &in) { return in.ignore().putback('!').get(); });
    server.function("rewind(body)", [](std::istream &in) {
        for (in.ignore(200000); in.rdbuf()->sungetc() != EOF;) {
        }
    });
    server.type<Reader>("Reader")
        .constructor<std::istream &>("reader(body)")
        .method("next()", [](Reader &reader) { return reader.in.get(); })
        .method("compare(body)", [](Reader &reader, std::istream &in) { return reader.in.get() == in.get(); });
    server.type<Writer>("Writer").constructor<std::ostream &>("writer()").method("add()", [](Writer &writer) {
        writer.out << "text";
    });
}

static thread_local int alive;

/** It points to its text, and reads it when it ends. So the sanitizer notices a wrong order. */
struct Doc {
    std::string_view text;
    explicit Doc(std::string_view kept) : text(kept) {
        alive++;
    }
    Doc(const Doc &other) : Doc(other.text) {
    }
    ~Doc() {
        alive -= static_cast<int>(std::string(text).size() - text.size()) + 1;
    }
};
struct Source {
    std::string text;
};

struct Row {
    std::unique_ptr<char> letter = std::make_unique<char>();
    size_t number = 0;
    int columns = 7;
    std::string table = "users";
};

/** It frees its row at each step. */
struct Cursor {
    std::string_view rest;
    std::unique_ptr<Row> row;
    void operator++() {
        rest.remove_prefix(1);
    }
    bool operator!=(std::nullptr_t) const {
        return !rest.empty();
    }
    Row &operator*() {
        row = std::make_unique<Row>();
        *row->letter = rest[0];
        return *row;
    }
};

/** Gives the rows of a table in this order. If it `Counts`, it writes its position into them. */
template <class Tag, bool Counts> struct Picker : Tag {
    Row *rows;
    const int *at;
    size_t count;
    void operator++() {
        at++;
        count++;
    }
    bool operator!=(const int *end) const {
        return at != end;
    }
    Row &operator*() const {
        rows[*at].number = Counts ? count : static_cast<size_t>(*at);
        return rows[*at];
    }
};
/** It gives a pointer to its own row. */
struct Holder {
    Row row;
    void operator++() {
        row.number++;
    }
    bool operator!=(size_t end) const {
        return row.number != end;
    }
    Row *operator*() {
        return &row;
    }
};
struct Untagged {};
template <class Category> struct Tagged : std::iterator_traits<Row *> {
    using iterator_category = Category;
};
struct Table {
    Row rows[3];
};

template <class Tag, bool Counts, class... Options>
static void bind_picker(zhit::type_builder<Table> table, const std::string &name, Options... options) {
    table.generator(
        name + "(order)",
        [](Table &self, zhit::view<const int> order) { return Picker<Tag, Counts>{{}, self.rows, order.data(), 0}; },
        [](Table &, zhit::view<const int> order) { return order.end(); }, zhit::borrowed, options...);
}

struct Buffer {
    std::vector<char> bytes;
};
template <> struct zhit::convert<Buffer> {
    static Bytes to_page(const Buffer &buffer) {
        return {buffer.bytes.data(), buffer.bytes.size()};
    }
};
struct Boxed {
    Row row;
};
template <> struct zhit::convert<Boxed> {
    static const Row &to_page(const Boxed &boxed) {
        return boxed.row;
    }
};
struct RowRef {
    Row *row;
};
template <> struct zhit::convert<RowRef> {
    static Row &to_page(RowRef reference) {
        return *reference.row;
    }
};

struct Margin {
    int top = 1;
};
struct Config {
    int dpi = 300;
    Margin margin;
    std::shared_ptr<Margin> other = std::make_shared<Margin>();
};
struct Node : std::enable_shared_from_this<Node> {};
struct Leaf : Node {};

static void bind_docs(zhit::server &server) {
    server.record<Source>("Source").field("text", &Source::text);
    server.type<Row>("Row")
        .field("number", &Row::number)
        .field("columns", &Row::columns)
        .field("table", &Row::table)
        .method("letter()", [](const Row &row) { return *row.letter; });
    server.function("number_of(row)", [](const Row &row) { return row.number; });
    server.type<Doc>("Doc")
        .constructor<std::string_view>("from_text(text)", zhit::keep<0>)
        .method(
            "load(data)", [](Doc &doc, Bytes data) { doc.text = {data.data(), data.size()}; }, zhit::keep<0>)
        .method(
            "load_string(body, text, fails)",
            [](Doc &doc, std::istream &, const std::string &text, bool fails) {
                doc.text = text;
                fails ? throw zhit::error("Damaged", "after it has stored the text") : void();
            },
            zhit::keep<1>)
        .method(
            "open(text)", [](const Doc &, const char *text) { return Doc(text); }, zhit::keep<0>, zhit::independent)
        .method(
            "next()", [](const Doc &doc) { return doc; }, zhit::sibling)
        .method("adopt(other)", [](Doc &doc, std::unique_ptr<Doc> other) { doc.text = other->text; })
        .method(
            "text()", [](const Doc &doc) { return doc.text; }, zhit::as_bytes)
        .generator(
            "rows()", [](const Doc &doc) { return Cursor{doc.text.substr(0, 5), nullptr}; },
            [](const Doc &) { return nullptr; }, zhit::borrowed, zhit::one_by_one);
    server.function("from_record(source)", [](const Source &source) { return Doc(source.text); }, zhit::keep<0>);
    server.function("alive()", [] { return alive; });
}

static void bind_tables(zhit::server &server) {
    auto table = server.type<Table>("Table").constructor<>("table()");
    bind_picker<Untagged, true>(table, "counted");
    bind_picker<Tagged<std::random_access_iterator_tag>, false>(table, "indexed");
    bind_picker<Untagged, true>(table, "singly", zhit::one_by_one);
    bind_picker<Untagged, false>(table, "untagged");
    bind_picker<Tagged<std::input_iterator_tag>, false>(table, "input");
    bind_picker<Tagged<std::forward_iterator_tag>, false>(table, "forward");
    table.generator("held()", [](Table &) { return Holder(); }, [](Table &) { return size_t{3}; }, zhit::borrowed);
    table.generator(
             "twice()", [](Table &self) { return std::vector<Row *>(2, self.rows); }, zhit::borrowed)
        .method(
            "render(size)",
            [](Table &self, size_t size) { return std::pair(self.rows, Buffer{std::vector(size, 'x')}); },
            zhit::borrowed)
        .method(
            "quote(text)",
            [](Table &self, const std::string &text) { return std::pair(self.rows, Bytes(text.data(), text.size())); },
            zhit::borrowed)
        .method(
            "boxed()", [](Table &) { return Boxed(); }, zhit::borrowed)
        .method("first()", [](Table &self) { return RowRef{self.rows}; }, zhit::borrowed);
}

static void bind_shares(zhit::server &server) {
    static auto config = std::make_shared<Config>();
    server.type<Margin>("Margin").field("top", &Margin::top).method("peek()", [](Margin &margin) {
        return margin.top;
    });
    server.type<Config>("Config")
        .field("dpi", &Config::dpi)
        .field("margin", &Config::margin)
        .field("other", &Config::other);
    server.function("defaults()", []() -> std::shared_ptr<const Config> { return config; });
    server.function("editable()", [] { return config; });
    server.function("dpi_of(config)", [](const std::shared_ptr<Config> &shared) { return shared->dpi; });
    server.function("read_dpi(config)", [](const std::shared_ptr<const Config> &shared) { return shared->dpi; });
    server.type<Node>("Node").constructor<>("node()").method("share()", zhit::overload<>(&Node::shared_from_this));
    server.type<Leaf>("Leaf").constructor<>("far_leaf()");
    server.options.around = [](zhit_call *call) {
        strstr(zhit_method_of(call)->signature, "far_leaf") ? std::thread(zhit_run, call).join() : zhit_run(call);
    };
    server.function("adopt_node(node)",
                    [](std::unique_ptr<Node> node) { return std::shared_ptr<Node>(std::move(node)); });
}

int main() {
    zhit::server server;
    bind_streams(server);
    bind_docs(server);
    bind_tables(server);
    bind_shares(server);
    return server.serve();
}
