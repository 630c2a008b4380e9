// The server of test_methods.py: methods [ADDRESS]. It prints each event of its life, with the thread.
// $METHOD, $BROADCAST and $TYPE each add a row to its tables.
#define ZHIT_MESSAGE_MAX ((size_t)100000)
#define ZHIT_LINE_MAX ((size_t)65536)
#include "zhit_methods.h"

#include <stdexcept>
#include <string>

namespace {

char shared_context[] = "shared";
char thread_context[] = "thread";

void note(const std::string &event) {
    fprintf(stderr, "<%s on %lu>\n", event.c_str(), (unsigned long)pthread_self());
}

std::string &text_of(void *pointer) {
    return *static_cast<std::string *>(pointer);
}

int setup(void *context, void **own) {
    note(std::string("setup ") + static_cast<char *>(context));
    *own = thread_context;
    return 0;
}

void teardown(void *context) {
    note(std::string("teardown ") + static_cast<char *>(context));
}

void *open_page(void *context) {
    note(std::string("open ") + static_cast<char *>(context));
    return new std::string("page");
}

void close_page(void *state) {
    note("close " + text_of(state));
    delete &text_of(state);
}

void destroy(void *node) {
    note("destroy " + text_of(node));
    delete &text_of(node);
}

void make(zhit_call *c) {
    zhit_return_handle(c, "Node", new std::string(zhit_text(c, 0)));
}

void self(zhit_call *c) {
    zhit_return_handle(c, "Node", zhit_self(c));
}

void copy(zhit_call *c) {
    zhit_return_independent(c, "Node", new std::string(zhit_text(c, 0)));
}

void finish(zhit_call *c) {
    zhit_forget(c, "Node", zhit_self(c));
    destroy(zhit_self(c));
}

struct LibraryError {};

void throw_it(zhit_call *c) {
    make(c);
    std::string kind = zhit_text(c, 0);
    if (kind == "standard") {
        throw std::runtime_error("100% wrong");
    }
    if (kind == "library") {
        throw LibraryError();
    }
    throw 7;
}

void around(zhit_call *c) {
    std::string &state = text_of(zhit_state(c));
    if (state == "skip") {
        state = "page";
        return;
    }
    try {
        zhit_run(c);
    } catch (const LibraryError &) {
        zhit_raise(c, "LibraryError", "caught in around");
    }
}

void skip_next(zhit_call *c) {
    text_of(zhit_state(c)) = "skip";
}

void large(zhit_call *c) {
    std::string kind = zhit_text(c, 0);
    std::string text(static_cast<size_t>(zhit_int(c, 1)), 'x');
    if (kind == "text") {
        zhit_return_text(c, text.c_str());
    } else if (kind == "bytes") {
        zhit_return_bytes(c, text.data(), text.size());
    } else if (kind == "pieces") {
        zhit_send(c, text.data(), text.size());
    } else {
        zhit_raise(c, "Long", "%s", text.c_str());
    }
}

void upload(zhit_call *c) {
    char piece[100];
    ssize_t length;
    note("upload");
    while ((length = zhit_receive(c, piece, sizeof piece)) > 0) {
    }
    note("received " + std::to_string(length) + " " + std::to_string(zhit_receive(c, piece, sizeof piece)));
}

void misread(zhit_call *c) {
    zhit_return_double(c, zhit_double(c, 0));
}

void hang(zhit_call *) {
    note("hang");
    for (;;) {
        pause();
    }
}

void context(zhit_call *c) {
    zhit_return_text(c, static_cast<char *>(zhit_state(c)));
    zhit_return_bytes(c, zhit_text(c, 0), zhit_length(c, 0));
}

} // namespace

int main(int count, char **words) {
    const zhit_type types[] = {{"Node", destroy}, {getenv("TYPE"), nullptr}, {}};
    const zhit_method methods[] = {{"make(text name)", make},
                                   {"Node.child(text name)", make},
                                   {"Node.self()", self},
                                   {"Node.copy(text name)", copy},
                                   {"Node.finish()", finish},
                                   {"throw_it(text kind)", throw_it},
                                   {"skip_next()", skip_next},
                                   {"large(text kind, int length)", large},
                                   {"upload(stream body)", upload},
                                   {"misread(int number)", misread},
                                   {"hang()", hang},
                                   {getenv("METHOD"), hang},
                                   {}};
    const zhit_method broadcasts[] = {{"context(text word)", context}, {getenv("BROADCAST"), hang}, {}};
    zhit_methods server = {};
    server.size = sizeof server;
    server.methods = methods;
    server.types = types;
    server.broadcasts = broadcasts;
    server.around = around;
    server.context = shared_context;
    server.open = open_page;
    server.close = close_page;
    server.setup = setup;
    server.teardown = teardown;
    server.exit_after_lost_ms = getenv("EXIT_AFTER_LOST") ? 50 : 0;
    return zhit_serve_methods(&server, count > 1 ? words[1] : nullptr);
}
