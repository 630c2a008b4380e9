/* The methods that library.cpp and library.py also have, and an echo method for generated values. */
#include "zhit_methods.h"

static void subtract(zhit_call *c) { zhit_return_int64(c, zhit_int64(c, 0) - zhit_int64(c, 1)); }
static void say(zhit_call *c) { zhit_return_text(c, zhit_text(c, 0)); }
static void raw(zhit_call *c) { zhit_return_bytes(c, zhit_bytes(c, 0), zhit_length(c, 0)); }
static void nothing(zhit_call *c) { (void)c; }
static void fail(zhit_call *c) { zhit_raise(c, "Broken", "%s", zhit_text(c, 0)); }
static void create(zhit_call *c) { zhit_return_handle(c, "Counter", calloc(1, sizeof(int))); }
static void add(zhit_call *c) { zhit_return_int(c, *(int *)zhit_self(c) += zhit_int(c, 0)); }

static void hang(zhit_call *c) {
    while (!zhit_cancelled(zhit_hit_of(c))) usleep(1000);
}

static void copy(zhit_call *c) {
    char piece[65536];
    int64_t size = 0;
    for (ssize_t got; (got = zhit_receive(c, piece, sizeof piece)) > 0; size += got) zhit_send(c, piece, (size_t)got);
    zhit_return_int64(c, size);
}

static void unwritten(zhit_call *c) {
    zhit_send(c, "", 0);
    zhit_return_int(c, zhit_int(c, 0));
}

static void half(zhit_call *c) {
    zhit_send(c, "half", 4);
    zhit_raise(c, "Broken", "no second half");
}

static int step(zhit_call *c, void *state) {
    int *left = state;
    if (*left == 0) return 0;
    zhit_return_int(c, (*left)--);
    return 1;
}

static void countdown(zhit_call *c) {
    int *left = zhit_alloc(c, sizeof *left);
    if (!left) return;
    *left = zhit_int(c, 0);
    zhit_return_generator(c, left, step, NULL);
}

static void echo_row(zhit_call *c, int row) {
    int text = zhit_item(c, row, 0), flag = zhit_item(c, row, 1), integers = zhit_item(c, row, 2), floats = zhit_item(c, row, 3);
    zhit_begin_tuple(c);
    zhit_return_chars(c, zhit_bytes(c, text), zhit_length(c, text));
    if (zhit_has(c, flag)) zhit_return_bool(c, zhit_bool(c, flag));
    else zhit_return_null(c);
    zhit_return_int64s(c, zhit_int64s(c, integers), zhit_length(c, integers));
    zhit_return_doubles(c, zhit_doubles(c, floats), zhit_length(c, floats));
    zhit_end_tuple(c);
}

static void echo(zhit_call *c) {
    zhit_begin_map(c);
    for (size_t i = 0; i < zhit_length(c, 0); i++) {
        zhit_return_key(c, zhit_name(c, zhit_item(c, 0, i)));
        echo_row(c, zhit_item(c, 0, i));
    }
    zhit_end_map(c);
    zhit_return_bytes(c, zhit_bytes(c, 1), zhit_length(c, 1));
}

static const zhit_type types[] = {{"Counter", free}, {0}};
static const zhit_method methods[] = {
    {"subtract(int64 a, int64 b)", subtract},
    {"say(text to)", say},
    {"raw(bytes data)", raw},
    {"nothing()", nothing},
    {"fail(text why)", fail},
    {"hang()", hang},
    {"create()", create},
    {"Counter.add(int number)", add},
    {"copy(stream source)", copy},
    {"unwritten(int result)", unwritten},
    {"half()", half},
    {"countdown(int start)", countdown},
    {"echo(map<tuple<text|bytes, bool?, int64[], double[]>> value, bytes data)", echo},
    {0}};

int main(void) {
    zhit_methods server = {.size = sizeof server, .methods = methods, .types = types};
    return zhit_serve_methods(&server, NULL);
}
