/* A client for c_client.rs. Arguments: the socket, and nothing, `threads`, or a label and a wait. */
#include "../../../libraries/c/zhit.h"

static void ask(zhit_client *client, const char *request) {
    zhit_answer answer = zhit_ask(client, request, strlen(request));
    printf("%d %d %s\n", (int)answer.code, (int)answer.answered, answer.text);
    fflush(stdout);
}

/* The child asks at once, and the parent after each line of its input. */
static int share(const char *path) {
    zhit_client *client = zhit_connect_with(path, 0);
    if (!fork()) { ask(client, "child"); _exit(0); }
    for (char line[8]; fgets(line, sizeof line, stdin);) ask(client, "parent");
    return wait(0) < 0;
}

static void *ask_twice(void *client) {
    ask((zhit_client *)client, "second");
    ask((zhit_client *)client, "third!");
    return 0;
}

/* Prints the first reply after another thread has got two more. */
static int alternate(const char *path) {
    zhit_client *client = zhit_connect_with(path, 0);
    zhit_answer first = zhit_ask(client, "first!", 6);
    pthread_t other;
    if (pthread_create(&other, 0, ask_twice, client) || pthread_join(other, 0)) return 1;
    puts(first.text);
    zhit_close(client);
    return 0;
}

int main(int count, char **words) {
    if (count == 3) return alternate(words[1]);
    if (count == 2) return share(words[1]);
    zhit_options options = {.size = sizeof options, .label = words[2], .wait = words[3]};
    ZHIT_AUTO_CLOSE zhit_client *client = zhit_connect_with(words[1], &options);
    return client ? 0 : errno;
}
