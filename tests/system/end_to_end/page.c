#include "zhit.h"

static void add(zhit_client *client, int number) {
    char call[64];
    int total, length = snprintf(call, sizeof call, "{\"method\":\"add\",\"args\":[%d]}\n", number);
    zhit_answer answer = zhit_ask(client, call, (size_t)length);
    if (answer.outcome == ZHIT_ANSWERED && sscanf(answer.text, "{\"value\":%d", &total) == 1) {
        printf("%d\n", total);
    } else {
        printf("unexpected answer: %s\n", answer.text);
    }
}

int main(int count, char **words) {
    zhit_error error;
    zhit_client *client = zhit_open(words[count - 1], NULL, &error);
    if (!client) {
        fprintf(stderr, "%s\n", error.text);
        return 1;
    }
    add(client, 20);
    add(client, 22);
    zhit_close(client);
    return 0;
}
