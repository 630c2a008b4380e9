/* Plays one page after another, each with five calls, and prints the microseconds of each. Usage: pages SOCKET MILLISECONDS */
#include "../../libraries/c/zhit.h"

enum { CALLS = 5 };

static double microseconds(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec * 1e6 + (double)now.tv_nsec / 1e3;
}

/* Returns 0 on failure. */
static int play_page(const char *path) {
    static const char request[64];
    zhit_error error;
    ZHIT_AUTO_CLOSE zhit_client *client = zhit_open(path, NULL, &error);
    if (!client) {
        fprintf(stderr, "%s\n", error.text);
        return 0;
    }
    for (int call = 0; call < CALLS; call++) {
        zhit_answer answer = zhit_ask(client, request, sizeof request);
        if (answer.outcome != ZHIT_ANSWERED) {
            fprintf(stderr, "a page has failed: %s\n", answer.text);
            return 0;
        }
    }
    return 1;
}

int main(int count, char **words) {
    if (count != 3) return 2;
    double end = microseconds() + atof(words[2]) * 1e3;
    for (double start; (start = microseconds()) < end;) {
        if (!play_page(words[1])) return 1;
        printf("%.1f\n", microseconds() - start);
    }
    return 0;
}
