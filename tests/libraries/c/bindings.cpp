/* The server of test_bindings.py. */
#include "zhit.hpp"

#include <cfenv>

struct Word {
    std::string text;
    std::array<double, 2> box;
    std::optional<int> font_size;
    std::vector<Word> parts;
};

enum class Mode {
    fast,
    exact
};

struct Scan {
    int dpi = 1;
    Mode mode = Mode::fast;
    const char *note = "unset";
    std::vector<Scan> parts;
};

static thread_local int alive;

/** It reads all nodes that it points to, even in its destructor, so the sanitizer notices a wrong order. */
struct Node {
    std::vector<const Node *> needed;
    std::vector<std::unique_ptr<Node>> parts;
    std::shared_ptr<Node> held;
    int one = 1;

    Node() {
        alive++;
    }
    ~Node() {
        parts.clear();
        alive -= check();
    }
    int check() const noexcept {
        int product = one;
        for (const Node *node : needed) {
            product *= node->one;
        }
        return product;
    }
    Node *child() {
        auto *node = new Node;
        node->needed.push_back(this);
        return node;
    }
    Node &part() {
        return *parts.emplace_back(new Node);
    }
};

template <class T> static T echo(const T &value) {
    return value;
}

int main(int, char **words) {
    zhit::server server;
    server.record<Word>("Word")
        .field("text", &Word::text)
        .field("box", &Word::box)
        .field("font_size", &Word::font_size)
        .field("parts", &Word::parts);
    server.enumeration<Mode>("Mode").value("fast", Mode::fast).value("exact", Mode::exact);
    server.record<Scan>("Scan")
        .field("dpi = 300", &Scan::dpi)
        .field("mode=exact", &Scan::mode)
        .field("note = nullptr", &Scan::note)
        .field(getenv("FIELD") ? getenv("FIELD") : "parts = []", &Scan::parts);
    server.function("scan(scan = {})", echo<Scan>);
    server.type<Node>("Node")
        .method("check()", &Node::check)
        .method("child()", &Node::child, zhit::owned)
        .method(
            "constant()", [](Node &node) -> const Node & { return node.part(); }, zhit::borrowed)
        .method("shared_child()", [](Node &node) { return std::shared_ptr<Node>(node.child()); })
        .method("hold(other)", [](Node &node, std::shared_ptr<Node> other) { node.held = std::move(other); })
        .method("part()", &Node::part, zhit::borrowed)
        .method(
            "copy()", [](const Node *) { return std::make_unique<Node>(); }, zhit::independent)
        .method(
            "clear()", [](Node &node) { node.parts.clear(); }, zhit::destroys_children)
        .method("adopt(other)", [](Node &node, std::unique_ptr<Node> other) { node.parts.push_back(std::move(other)); })
        .method("need(other)", [](Node &node, const Node &other) { node.needed.push_back(&other); }, zhit::keep<0>);
    server.function("make()", [] { return std::make_unique<Node>(); });
    server.function("shared()", [] { return std::make_shared<Node>(); });
    server.function("same(node)", echo<std::shared_ptr<Node>>);
    server.function("drop(node, size)", [](std::unique_ptr<Node> node, size_t) { node.reset(); });
    server.function("rewind(body)", [](std::istream &body) { body.seekg(0); });
    server.function("alive()", [] { return alive; });
    server.function("word(word)", echo<Word>);
    server.function("table(rows)", echo<std::map<std::string, std::vector<std::string>>>);
    server.function("floats(a)", echo<std::vector<float>>);
    server.function("samples(a)", echo<std::vector<int16_t>>);
    server.function("pixels(a)", echo<std::vector<uint8_t>>);
    server.function("sizes(a)", echo<std::vector<size_t>>);
    server.function("flags(a)", echo<std::optional<std::vector<bool>>>);
    server.function("slurp(body)", [](std::istream &body) { return zhit::read_all(body, 10); });
    server.function("pipe(body)", [](std::ostream &out, std::istream &body) { out << body.rdbuf(); });
    server.function("round_up()", [] {
        bool was = fegetround() == FE_UPWARD;
        fesetround(FE_UPWARD);
        return was;
    });
    server.function("stale(text)", [](const char *text) {
        static const char *first = text;
        return first;
    });
    if (const char *text = getenv("BINDING")) {
        server.function(text, [](Word *) {});
    }
    return server.serve(words[1]);
}
