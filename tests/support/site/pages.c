/* Plays a web server that handles COUNT pages at once. Each page has its own Hit. Usage: pages SOCKET COUNT */
#include "../../../libraries/c/zhit.h"

#define BYTES 1000000

static const char *path;

static void check(int holds, const char *what, const zhit_answer *answer) {
    if (holds) return;
    fprintf(stderr, "wrong %s: outcome %d, code %u, %.99s\n", what, (int)answer->outcome, answer->code, answer->text);
    exit(1);
}

static void *page(void *nothing) {
    zhit_answer answer = {ZHIT_LOST, 0, "no connection", 0, 0, 0};
    zhit_client *hit = zhit_connect(path, "wait=60s");
    check(hit != 0, "connection", &answer);
    long first = 0, thread = 0, count = 0;
    for (long request = 1; request <= 9; request += 2) {
        answer = zhit_ask(hit, "t", 1);
        check(answer.outcome == ZHIT_ANSWERED, "answer", &answer);
        sscanf(answer.text, "thread %ld request %ld", &thread, &count);
        if (request == 1) first = thread;
        check(thread == first && count == request, "thread", &answer);
        answer = zhit_ask(hit, "f", 1);
        check(answer.outcome == ZHIT_FAILED && answer.code == 70000, "failure", &answer);
    }
    char *body = (char *)malloc(BYTES);
    memset(body, 'e', BYTES);
    answer = zhit_ask(hit, body, BYTES);
    check(answer.outcome == ZHIT_ANSWERED && answer.length == BYTES && !memcmp(answer.text, body, BYTES), "echo", &answer);
    /* Send the last reply as the next request: zhit_ask must not overwrite it first. */
    answer = zhit_ask(hit, answer.text, answer.length);
    check(answer.outcome == ZHIT_ANSWERED && answer.length == BYTES && !memcmp(answer.text, body, BYTES), "second echo", &answer);
    free(body);
    zhit_close(hit);
    return nothing;
}

int main(int count, char **words) {
    int pages = count > 2 ? atoi(words[2]) : 0;
    pthread_t *threads = (pthread_t *)calloc((size_t)pages + 1, sizeof *threads);
    path = words[1];
    for (int i = 0; i < pages; i++) pthread_create(&threads[i], 0, page, 0);
    for (int i = 0; i < pages; i++) pthread_join(threads[i], 0);
    free(threads);
    printf("%d pages\n", pages);
    return 0;
}
