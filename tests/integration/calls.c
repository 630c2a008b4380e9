/* The methods that calls.rs calls from the command line. */
#include "../../libraries/c/zhit_methods.h"

static void copy(zhit_call *call) {
    char bytes[65536];
    ssize_t count = 0;
    while ((count = zhit_receive(call, bytes, sizeof bytes)) > 0) {
        zhit_send(call, bytes, (size_t)count);
    }
}

static void fail(zhit_call *call) {
    zhit_send(call, "half", 4);
    zhit_raise(call, "Broken", "on purpose");
}

static void name(zhit_call *call) {
    zhit_return_text(call, getenv("NAME"));
}

static int step(zhit_call *call, void *state) {
    int *count = state;
    if (*count == 4) {
        return 0;
    }
    zhit_return_int(call, ++*count);
    return 1;
}

static void numbers(zhit_call *call) {
    zhit_return_generator(call, calloc(1, sizeof(int)), step, free);
}

static void create(zhit_call *call) {
    zhit_return_handle(call, "Counter", calloc(1, sizeof(int)));
}

static void advance(zhit_call *call) {
    step(call, zhit_self(call));
}

int main(void) {
    static const zhit_type types[] = {{"Counter", free}, {0}};
    static const zhit_method methods[] = {
        {"copy(stream source)", copy},
        {"ignore(stream source)", name},
        {"fail()", fail},
        {"name()", name},
        {"numbers()", numbers},
        {"create()", create},
        {"Counter.advance()", advance},
        {0},
    };
    zhit_methods server = {.size = sizeof server, .methods = methods, .types = types};
    return zhit_serve_methods(&server, NULL);
}
