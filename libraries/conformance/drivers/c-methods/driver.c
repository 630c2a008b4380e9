/*
 * The driver for zhit_methods.h (libraries/conformance/README.md): driver [ADDRESS]. It serves the methods of sample.h,
 * in the locale of its environment. It also compiles as C++, and for Windows.
 */
#include "sample.h"

#include <locale.h>

int main(int count, char **words) {
    setlocale(LC_ALL, "");
    zhit_methods server = sample_server();
    return zhit_serve_methods(&server, count > 1 ? words[1] : NULL);
}
