/* A client in C: opens a Hit, and sends each argument after the socket as a request.
   cc -Ilibraries/c examples/c/ask.c -pthread -o ask && ./ask tcl.sock 'set x 20' 'incr x' */
#include "zhit.h"

int main(int count, char **words) {
    zhit_options options = {.size = sizeof options, .wait = "5s"};
    zhit_client *client = count > 1 ? zhit_connect_with(words[1], &options) : 0;
    if (!client) return perror(count > 1 ? words[1] : "usage: ask SOCKET REQUEST..."), 4;
    for (int i = 2; i < count; i++) {
        zhit_answer answer = zhit_ask(client, words[i], strlen(words[i]));
        if (answer.outcome == ZHIT_ANSWERED) puts(answer.text);
        if (answer.outcome == ZHIT_FAILED) printf("failed: %s\n", answer.text);
        if (answer.outcome == ZHIT_BUSY) return fprintf(stderr, "busy, nothing ran: %s\n", answer.text), 5;
        if (answer.outcome == ZHIT_LOST)
            return fprintf(stderr, "lost after %d replies, %d may have run: %s\n", (int)answer.answered,
                           (int)answer.may_have_run, answer.text), 6;
    }
    zhit_answer end = zhit_finish(client); /* a program may still fail at its exit */
    if (end.outcome != ZHIT_ANSWERED) fprintf(stderr, "%s\n", end.text);
    return zhit_close(client), end.outcome != ZHIT_ANSWERED;
}
