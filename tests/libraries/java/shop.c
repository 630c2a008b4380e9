/* The shop of test_shops.py, in C. */
#include "zhit_methods.h"

typedef struct cart {
    double total;
    int count;
} cart;

static void create(zhit_call *c) { zhit_return_handle(c, "Cart", calloc(1, sizeof(cart))); }
static void count(zhit_call *c) { zhit_return_int(c, ((cart *)zhit_self(c))->count); }
static void total(zhit_call *c) { zhit_return_double(c, ((cart *)zhit_handle(c, 0))->total); }
static void refuse(zhit_call *c) { zhit_raise(c, "KeyError", "no tea"); }

static void put(zhit_call *c) {
    cart *self = zhit_self(c);
    for (size_t i = 0; i < zhit_length(c, 0); i++) {
        self->total += zhit_doubles(c, 0)[i];
    }
    self->count++;
    zhit_return_double(c, self->total);
}

static void crash(zhit_call *c) {
    (void)c;
    abort();
}

static void hang(zhit_call *c) {
    while (!zhit_cancelled(zhit_hit_of(c))) {
        usleep(10000);
    }
}

static void destroy(void *self) {
    FILE *endings = fopen("endings", "a");
    fputs("destroyed", endings);
    fclose(endings);
    free(self);
}

static const zhit_type types[] = {{"Cart", destroy}, {0}};
static const zhit_method methods[] = {
    {"cart()", create},   {"Cart.put(double prices[])", put}, {"Cart.count()", count}, {"total(Cart cart)", total},
    {"refuse()", refuse}, {"crash()", crash},                 {"hang()", hang},        {0}};

int main(void) {
    zhit_methods server = {.size = sizeof server, .methods = methods, .types = types};
    return zhit_serve_methods(&server, NULL);
}
