#include "zhit.hpp"

static thread_local int total;

int main() {
    zhit::server server;
    server.function("add(number)", [](int number) { return total += number; });
    return server.serve();
}
