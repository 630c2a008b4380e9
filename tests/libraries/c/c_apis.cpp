// Binds a small imitation of a C library, which records who is freed when, and marks a free on the wrong thread with
// "!".
#include "zhit.hpp"

#include <mutex>
#include <thread>

struct node; // opaque

namespace {

struct hidden_node {
    std::string name;
    std::thread::id thread = std::this_thread::get_id();
};

std::mutex events_lock;
std::string events;

void note(const std::string &event) {
    std::lock_guard<std::mutex> guard(events_lock);
    events += event + " ";
}

hidden_node &inside(node *handle) {
    return *reinterpret_cast<hidden_node *>(handle);
}

node *node_open(const char *name) {
    return *name ? reinterpret_cast<node *>(new hidden_node{name}) : nullptr;
}

int node_close(node *handle) {
    std::unique_ptr<hidden_node> freed(&inside(handle));
    note(freed->name + (freed->thread == std::this_thread::get_id() ? "" : "!"));
    return freed->name == "full" ? ENOSPC : 0;
}

int node_set(node *, int status) {
    return status;
}

char *node_name(node *handle) {
    return strdup(inside(handle).name.c_str());
}

// Its struct is defined, but `delete` would be wrong.
struct journal {
    int lines;
};

journal *journal_open() {
    return static_cast<journal *>(calloc(1, sizeof(journal)));
}

void journal_close(journal *handle) {
    note("journal");
    free(handle);
}

int read_number(void *handle) {
    return *static_cast<int *>(handle);
}

// The bindings' own helpers.

void check(int status) {
    if (status != 0) {
        throw zhit::error("Status", std::to_string(status));
    }
}

void check_node(int status, node *handle) {
    if (status != 0) {
        throw zhit::error("Status", inside(handle).name);
    }
}

std::string copy_and_free(char *text) {
    return std::unique_ptr<char, void (*)(void *)>(text, free).get();
}

struct File {
    int id;
    ~File() {
        note("file");
    }
    operator int() const {
        return id;
    }
};

struct Flushing {
    // NOLINTNEXTLINE(bugprone-exception-escape,bugprone-unsafe-to-allow-exceptions): the server must survive it.
    ~Flushing() noexcept(false) {
        throw std::out_of_range("no room");
    }
};

struct Pinned {
    Pinned() = default;
    Pinned(Pinned &&) = delete;
};

int number = 640;

struct Wrapper {
    void *handle = &number;
};

struct Converting : Wrapper {
    operator void *() const {
        return handle;
    }
};

struct Counted {
    int references = 0;
};

// A library's own smart pointer.
struct Ref {
    Counted *object;

    explicit Ref(Counted *counted) : object(counted) {
        object->references++;
    }
    Ref(const Ref &other) : Ref(other.object) {
    }
    ~Ref() {
        if (--object->references == 0) {
            note("counted");
            delete object;
        }
    }
    Counted *get() const {
        return object;
    }
};

} // namespace

template <> struct zhit::convert<Ref> {
    static std::shared_ptr<Counted> to_page(const Ref &pointer) {
        return {std::make_shared<Ref>(pointer), pointer.get()};
    }
    static Ref from_page(Counted &object) {
        return Ref(&object);
    }
};

namespace {

void bind_handles(zhit::server &server) {
    auto found = [](auto *handle) { return handle ? handle : throw zhit::error("Null", "no name"); };
    server.function("open(name)", zhit::then(node_open, found), zhit::owned);
    server.function("open_shared(name)", [](const char *name) {
        return std::unique_ptr<node, int (*)(node *)>(node_open(name), node_close);
    });
    server.type<node>("Node", zhit::then(node_close, check))
        .method(
            "child(name)", [](node *, const char *name) { return node_open(name); }, zhit::owned)
        .method(
            "part()", [](node *handle) { return reinterpret_cast<node *>(&inside(handle).thread); }, zhit::borrowed)
        .method("close()", zhit::then(node_close, check), zhit::closes)
        .method("set(status)", zhit::then(node_set, check_node))
        .method("name()", zhit::then(node_name, copy_and_free))
        .method("spin()", [](node *, zhit::progress &progress) {
            std::thread([&] {
                for (uint64_t row = 0; progress.report(row, 0); row++) {
                    std::this_thread::yield();
                }
            }).join();
            note("stopped");
        });
    server.function("journal()", journal_open, zhit::owned);
    server.type<journal>("Journal", journal_close);
}

void bind_wrappers(zhit::server &server) {
    server.function("file()", zhit::then([] { return 3; }, [](int id) { return File{id}; }));
    server.type<File>("File").method("id()", [](int id) { return id; });
    server.exception<std::out_of_range>("NoRoom");
    server.type<Flushing>("Flushing").constructor<>("flushing()");
    server.function("pinned()", [] { return Pinned(); });
    server.type<Pinned>("Pinned");
    server.type<Wrapper>("Wrapper").method("width()", read_number);
    server.type<Converting>("Converting").constructor<>("converting()").method("width()", read_number);
    server.function("counted()", [] { return Ref(new Counted); });
    server.function("same(counted)", [](const Ref &counted) { return counted; });
    server.type<Counted>("Counted");
}

void bind_wrongly(zhit::server &server) {
    static auto close_pinned = [](Pinned *pinned) { delete pinned; };
    struct unclosed;
    struct Diary : journal {};
    server.type<node>("Node", zhit::then(node_close, check))
        .method("bare()", node_close)
        .method("checked()", zhit::then(node_close, check))
        .method("merge(other)", [](node *, node *) {}, zhit::closes);
    server.function("free_function(node)", node_close);
    server.type<Pinned>("Pinned", close_pinned).method("lambda()", close_pinned);
    server.type<unclosed>("Unclosed");
    server.function("no_close()", []() -> unclosed * { return nullptr; }, zhit::owned);
    server.type<journal>("Journal", journal_close).constructor<>("constructed()");
    server.type<Diary, journal>("Diary");
    server.function("by_value()", [] { return journal(); });
    server.function("unique()", [] { return std::make_unique<journal>(); });
    server.function("taken(journal)", [](std::unique_ptr<journal>) {});
}

} // namespace

// NOLINTNEXTLINE(bugprone-exception-escape): an exception should end this test server.
int main(int count, char **) {
    zhit::server server;
    if (count > 1) {
        bind_wrongly(server);
        return server.serve();
    }
    bind_handles(server);
    bind_wrappers(server);
    server.function("events()", [] {
        std::lock_guard<std::mutex> guard(events_lock);
        return std::exchange(events, "");
    });
    server.function("count(progress)", [](uint64_t rows, zhit::progress &progress) {
        int64_t start = zhit_milliseconds_();
        for (uint64_t row = 1; row <= rows; row++) {
            progress.report(row, rows, ("row " + std::to_string(row)).c_str());
        }
        return zhit_milliseconds_() - start;
    });
    server.function("print()", [](std::ostream &out, zhit::progress &progress) { out << progress.cancelled(); });
    return server.serve();
}
