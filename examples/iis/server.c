/* The server for count.ashx. It counts the words and characters of a text in UTF-8 of any size, in constant memory.

   cc -Ilibraries/c examples/iis/server.c -pthread -o count && zhit serve --listen count.sock --pool pages --slots 16 -- ./count

   IIS reaches it over TLS; docs/hosts.md shows how to set that up. */
#include "zhit_methods.h"
#include <ctype.h>

static void count(zhit_call *c) {
    unsigned char piece[16384], last = ' ';
    int64_t words = 0, characters = 0;
    ssize_t length;
    while ((length = zhit_receive(c, piece, sizeof piece)) > 0) {
        for (ssize_t i = 0; i < length; i++) {
            words += isspace(last) && !isspace(piece[i]);
            characters += (piece[i] & 0xc0) != 0x80; /* each character has one byte that does not begin with the bits 10 */
            last = piece[i];
        }
    }
    if (length < 0) return; /* the upload was cut */
    zhit_return_int64(c, words);
    zhit_return_int64(c, characters);
}

static const zhit_method methods[] = {{"count(stream text)", count}, {0}};

int main(void) {
    zhit_methods server = {.size = sizeof server, .methods = methods};
    return zhit_serve_methods(&server, NULL);
}
