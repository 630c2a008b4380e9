// The page of test_client.py in C++. With one slot, the second Hit begins only after the first one was closed.
#include "zhit.h"

#include <iostream>
#include <memory>

int main(int, char **words) {
    for (int i = 0; i < 2; i++) {
        std::unique_ptr<zhit_client, zhit_closer> client(zhit_open(words[1], nullptr, nullptr));
        if (!client) {
            return 1;
        }
        std::cout << zhit_ask(client.get(), "n", 1).text << '\n';
    }
}
