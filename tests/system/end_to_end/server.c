#include "zhit_methods.h"

static __thread int total;

static void add(zhit_call *call) {
    total += zhit_int(call, 0);
    zhit_return_int(call, total);
}

int main(void) {
    static const zhit_method methods[] = {{"add(int number)", add}, {0}};
    zhit_methods server = {.size = sizeof server, .methods = methods};
    return zhit_serve_methods(&server, NULL);
}
