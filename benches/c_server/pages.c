/* Plays one page after another, and prints the microseconds of each. Usage: pages SOCKET MILLISECONDS BYTES CALLS
   If CALLS is 0, it stays on one connection, and prints the microseconds of each call. */
#include "page.h"

int main(int count, char **words) {
    if (count != 5) return 2;
    size_t length = (size_t)atol(words[3]);
    int calls = atoi(words[4]);
    char *request = malloc(length);
    if (!request) fail("out of memory");
    memset(request, 'x', length);
    zhit_client *client = calls ? NULL : open_page(words[1]);
    double end = microseconds() + atof(words[2]) * 1e3;
    do {
        double start = microseconds();
        if (calls) {
            client = open_page(words[1]);
            for (int call = 0; call < calls; call++) ask(client, request, length);
            zhit_close(client);
        } else {
            ask(client, request, length);
        }
        printf("%.2f\n", microseconds() - start);
    } while (microseconds() < end);
    return 0;
}
