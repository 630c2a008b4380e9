/* The server of test_classes.py. */
struct registration {}; /* the header has this name, too */

#include "zhit.hpp"

#include <chrono>
#include <filesystem>
#include <list>
#include <set>
#include <unordered_set>

static thread_local int alive;

/* A diamond. No base has the address of its derived class. */
struct Named {
    std::string name = "a name that is too long for the inside of a string";
    Named() {
        alive++;
    }
    virtual ~Named() {
        alive--;
    }
};
struct Left : virtual Named {
    int left = 1;
    std::vector<std::unique_ptr<Named>> parts;
};
struct Right : virtual Named {
    int right = 2;
    int get() {
        return right;
    }
    int get() const {
        return -right;
    }
    int get(int factor, const std::vector<int> *) const noexcept {
        return right * factor;
    }
};
struct Both : Left, Right {
    explicit Both(int number) {
        right = number;
    }
    static int version() {
        return 7;
    }
};
struct Hidden : Both {
    using Both::Both;
};

/* Without virtual functions, and with one base twice. */
struct Point {
    int x;
};
struct Start : Point {};
struct End : Point {};
struct Line : Start, End {};
struct Box {
    Point corner;
    char label[4];
    const int sides = 4;
};

enum class Op : uint8_t {
    both,
    either = 5
};
enum Mode : unsigned {
    reads = 1,
    writes = 4
};
enum Unlisted {
    third = 3
};
struct Entry {
    Op op;
    char code[4];
    short sizes[2];
    std::string key;
};
struct Report {
    Unlisted state = third;
};

struct Celsius {
    double degrees;
};
template <> struct zhit::convert<Celsius> {
    static double to_page(Celsius value) {
        return value.degrees;
    }
    static Celsius from_page(double degrees) {
        return {degrees};
    }
};

struct Problem {
    const char *reason = "general";
};
struct Missing : Problem {};
struct Unnamed : Missing {};
namespace old {
struct Odd {};
struct Translated {};
} // namespace old

/** A cursor into a list. It reads its item when it ends, so the sanitizer notices a wrong order. */
struct Cursor {
    std::list<int>::const_iterator at;
    std::shared_ptr<Named> counted = std::make_shared<Named>();
    ~Cursor() {
        counted->name = std::to_string(*at);
    }
};
struct Numbers : std::list<int> {
    explicit Numbers(int count) {
        for (int i = 0; i < count; i++) {
            push_back(i);
        }
    }
};
struct Steps {
    std::list<int>::const_iterator at;
    const char *last;
    void operator++() {
        ++at;
    }
    bool operator!=(std::list<int>::const_iterator end) const {
        return at != end;
    }
    Cursor operator*() const {
        return std::to_string(*at) == last ? throw Missing() : Cursor{at};
    }
};

struct Slice {
    const char *start;
};
template <> struct zhit::convert<Slice> {
    static Slice from_page(const std::string &text) {
        return {text.c_str()};
    }
};
struct Shelf {
    Numbers numbers{3};
    std::optional<Cursor> cursor;
};
struct Pointing {
    const char *text;
};
struct Holder {
    Pointing pointing;
};
struct Tree {
    int size;
    std::vector<std::unique_ptr<Tree>> branches;
    bool operator<(const Tree &other) const {
        return size < other.size;
    }
};

template <class T> static T echo(const T &value) {
    return value;
}

static void bind_classes(zhit::server &server) {
    server.type<Both, Left, Right>("Both")
        .constructor<int>("both(number = 2)")
        .static_method("version()", &Both::version);
    server.type<Named>("Named").field("name", &Named::name).method("kind()", [](Named &) { return "named"; });
    server.type<Left, Named>("Left")
        .field("left", &Left::left, zhit::read_only)
        .method(
            "part()", [](Left &left) -> const Named & { return *left.parts.emplace_back(new Both(3)); }, zhit::borrowed)
        .method(
            "load(body)", [](Left &left, std::istream &) { left.parts.clear(); }, zhit::destroys_children)
        .method("adopt(other)",
                [](Left &left, std::unique_ptr<Named> other) { left.parts.push_back(std::move(other)); });
    server.type<Right, Named>("Right")
        .method("kind()", [](Right &) { return "right"; })
        .method("get()", zhit::overload<>(&Right::get))
        .method("peek()", zhit::const_overload<>(&Right::get))
        .method("times(factor)", zhit::bind_back(zhit::overload<int, const std::vector<int> *>(&Right::get), nullptr));
    server.function("hidden()", []() -> std::unique_ptr<Named> { return std::make_unique<Hidden>(8); });
    server.function("shared()", []() -> std::shared_ptr<Named> { return std::make_shared<Both>(9); });
    server.function("shared_right(right)", [](const std::shared_ptr<Right> &right) { return right->right; });
    server.function("right_of(right = nullptr)", [](Right *right) { return right ? right->right : 0; });
    server.type<Point>("Point").field("x", &Point::x).static_method("drop(point)", [](std::unique_ptr<Point>) {});
    server.type<Start, Point>("Start").constructor<>("start()");
    server.type<End, Point>("End");
    server.type<Line, Start, End>("Line").constructor<>("line()");
    server.type<Box>("Box")
        .constructor<>("box()")
        .field("corner", &Box::corner)
        .field("label", &Box::label)
        .field("sides", &Box::sides);
    server.function("alive()", [] { return alive; });
}

static void bind_values(zhit::server &server) {
    using namespace std::chrono;
    server.enumeration<Op>("Op").value("and", Op::both).value("or", Op::either);
    server.enumeration<Mode>("Mode").flags().value("read", reads).value("write", writes);
    server.record<Entry>("Entry")
        .field("op", &Entry::op)
        .field("code", &Entry::code)
        .field("sizes", &Entry::sizes)
        .field("key", &Entry::key, zhit::as_bytes);
    server.record<Report>("Report").field("state", &Report::state);
    server.type<std::set<char>>("Letters").constructor<>("letters()").method("size()", [](std::set<char> &all) {
        return all.size();
    });
    server.function("op(op = or)", echo<Op>).function("mode(mode = read | write)", echo<Mode>);
    server.function("entry(entry)", echo<Entry>).function("report()", [] { return Report(); });
    server.function("pair(pair = [1, \"a, b)\"])", echo<std::pair<int, std::string>>);
    server.function("tuples(rows)", echo<std::vector<std::tuple<Op, std::optional<double>, std::wstring>>>);
    server.function("ordered(set)", echo<std::set<int>>)
        .function("unordered(set)", echo<std::unordered_set<std::string>>);
    server.function("units(text)", [](const std::u16string &text) { return std::pair(text, text.size()); });
    server.function("parent(path)", [](const std::filesystem::path &path) { return path.parent_path(); });
    server.function("seconds(time)", echo<seconds>)
        .function("nanos(time)", echo<nanoseconds>)
        .function("hours(time)", echo<duration<double, std::ratio<3600>>>);
    server.function("date(time)", [](time_point<system_clock, microseconds> time) {
        return std::pair(time, time.time_since_epoch().count());
    });
    server.function("degrees(rows)", echo<std::map<std::string, std::vector<Celsius>>>);
    server.function("text(text)", echo<std::string>)
        .function("raw(text)", echo<std::string>, zhit::as_bytes)
        .function("lossy(text)", echo<std::string>, zhit::lossy)
        .function("keyed(text)", [](const std::string &key) { return std::map<std::string, int>{{key, 1}}; })
        .generator("each(texts)", echo<std::vector<std::string>>);
    auto tell = [](std::istream &in, std::ostream &out) {
        in.ignore(70000);
        out << std::string(70000, ' ') << in.tellg() << " " << out.tellp();
    };
    server.function("tell(body)", tell).function("count(body)", tell, zhit::counts_position);
    server.function("probe(body)", tell, zhit::no_position);
}

static void bind_errors(zhit::server &server) {
    server.exception<Problem>("Problem", &Problem::reason)
        .exception<Missing>("NotFound")
        .exception<std::logic_error>("Logic");
    server.options.around = [](zhit_call *call) {
        try {
            zhit_run(call);
        } catch (const old::Translated &) {
            throw zhit::error("Translated", "by around");
        }
    };
    server.function("fail(kind)", [](int kind) {
        switch (kind) {
        case 0:
            throw Problem();
        case 1:
            throw Unnamed();
        case 2:
            throw std::out_of_range("too far");
        case 3:
            throw old::Translated();
        case 4:
            throw old::Odd();
        case 5:
            throw "plain text";
        default:
            throw std::string("a string");
        }
    });
}

static void bind_walks(zhit::server &server) {
    server.type<Numbers>("Numbers")
        .constructor<int>("numbers(count)")
        .generator("values()")
        .generator(
            "cursors(last = \"\")", [](const Numbers &all, const char *last) { return Steps{all.begin(), last}; },
            &Numbers::cend)
        .method("first()", [](const Numbers &all) { return Cursor{all.begin()}; })
        .method("clear()", &Numbers::clear, zhit::destroys_children);
    server.type<Cursor>("Cursor")
        .method("value()", [](const Cursor &cursor) { return *cursor.at; })
        .method("next()", [](const Cursor &cursor) { return Cursor{std::next(cursor.at)}; }, zhit::sibling);
    server.generator("entries(table)", echo<std::map<std::string, std::string>>, zhit::as_bytes);
}

static void bind_traps(zhit::server &server) {
    server.type<Shelf>("Shelf")
        .constructor<>("shelf()")
        .field("numbers", &Shelf::numbers)
        .field("cursor", &Shelf::cursor);
    server.function("length(slice)", [](Slice slice) { return strlen(slice.start); });
    server.function("as_point(point)", [](Point &point) -> Point & { return point; }, zhit::borrowed);
    server.function("is_start(start)", [](Start &) { return true; });
    server.record<Tree>("Tree").field("size", &Tree::size);
    server.function("smallest(trees)", [](const std::set<Tree> &trees) { return trees.begin()->size; });
}

static void bind_wrongly(zhit::server &server) {
    server.record<Pointing>("Pointing").field("text", &Pointing::text);
    server.type<Holder>("Holder").field("pointing", &Holder::pointing);
    server.function("a(first, odd)", [](int, const old::Odd &) {});
    server.function("b(report)", [](Report) {});
    server.function("c(one)", [](int, int) {});
    server.function("d(text)", [](std::wstring &) {});
    server.type<Unnamed, Missing>("Unnamed").method("e(point)", [](Unnamed &, Point &) {}, zhit::destroys_children);
}

int main(int count, char **words) {
    zhit::server server;
    bind_classes(server);
    bind_values(server);
    bind_errors(server);
    bind_walks(server);
    bind_traps(server);
    if (count == 2) {
        server.function(words[1], echo<Op>);
    }
    if (count == 3) {
        bind_wrongly(server);
    }
    return server.serve();
}
