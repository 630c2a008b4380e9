/* The pages of test_client.py. Usage: page NAME ADDRESSES [KEY] */
#include "zhit.h"

#include <assert.h>
#include <signal.h>
#include <sys/time.h>

static const char *addresses;
static const char *key;

static zhit_client *open_with(zhit_options options) {
    zhit_error error;
    options.size = sizeof options;
    zhit_client *client = zhit_open(addresses, &options, &error);
    if (!client) {
        puts(error.text);
        exit(0);
    }
    return client;
}

static zhit_client *open_hit(void) {
    return open_with((zhit_options){.wait = "50s"});
}

static void print(zhit_answer answer) {
    static const char *const outcomes[] = {"answered", "failed", "busy", "lost"};
    printf("%s %zu %.99s\n", outcomes[answer.outcome], answer.length,
           answer.outcome || answer.length < 99 ? answer.text : "...");
    fflush(stdout);
}

static void ask(zhit_client *client, const char *request) {
    print(zhit_ask(client, request, strlen(request)));
}

static void count(void) {
    ZHIT_AUTO_CLOSE zhit_client *client = open_hit();
    ask(client, "n");
}

static void count_twice(void) {
    count();
    count();
}

static void use_session(void) {
    ZHIT_AUTO_CLOSE zhit_client *client = open_with((zhit_options){.wait = "50s", .ttl = "1h", .hit = key});
    ask(client, "n");
    puts(zhit_key(client));
}

static void end_session(void) {
    zhit_close(open_with((zhit_options){.wait = "50s", .hit = key}));
}

static void finish(void) {
    ZHIT_AUTO_CLOSE zhit_client *client = open_hit();
    ask(client, "n");
    zhit_answer answer = zhit_finish(client);
    printf("%s %d\n", answer.outcome == ZHIT_FAILED ? "failed" : "other", (int)answer.code);
    print(zhit_finish(client));
    ask(client, "n");
}

static void finish_session(void) {
    ZHIT_AUTO_CLOSE zhit_client *client = open_with((zhit_options){.wait = "50s", .hit = key});
    print(zhit_finish(client));
}

static void close_in_child(void) {
    ZHIT_AUTO_CLOSE zhit_client *client = open_hit();
    ask(client, "n");
    if (fork() == 0) {
        return;
    }
    wait(NULL);
    ask(client, "n");
}

/** Both processes inherit the spare memory of the first Hit. */
static void open_after_fork(void) {
    count();
    pid_t child = fork();
    ZHIT_AUTO_CLOSE zhit_client *client = open_hit();
    if (child == 0) {
        assert(zhit_ask(client, "n", 1).answered == 1);
        return;
    }
    int status = -1;
    wait(&status);
    assert(status == 0 && zhit_ask(client, "n", 1).answered == 1);
}

/** The child still has the first Hit when the parent opens the second one. */
static void reopen_after_fork(void) {
    int turn[2];
    char byte;
    zhit_client *client = open_hit();
    assert(pipe(turn) == 0);
    if (fork() == 0) {
        close(turn[1]);
        assert(read(turn[0], &byte, 1) == 0);
        ask(client, "n");
        zhit_close(client);
        return;
    }
    zhit_close(client);
    client = open_hit();
    close(turn[1]);
    wait(NULL);
    ask(client, "n");
    zhit_close(client);
}

static int refuse_piece(void *context, const void *bytes, size_t length) {
    (void)context;
    (void)bytes;
    (void)length;
    return -1;
}

/** The rest of the child's reply is still in the socket, and must not become the parent's reply. */
static void stop_in_child(void) {
    ZHIT_AUTO_CLOSE zhit_client *client = open_hit();
    if (fork() == 0) {
        zhit_pieces pieces = {.size = sizeof pieces, .sink = refuse_piece, .request = "g900000", .length = 7};
        print(zhit_ask_in_pieces(client, &pieces));
        return;
    }
    wait(NULL);
    ask(client, "n");
}

static ssize_t fail_at_second_piece(void *calls, void *bytes, size_t size) {
    (void)size;
    *(char *)bytes = 'e';
    return ++*(int *)calls == 1 ? 1 : -1;
}

static void fail_in_source(void) {
    int calls = 0;
    zhit_pieces pieces = {.size = sizeof pieces, .context = &calls, .source = fail_at_second_piece};
    ZHIT_AUTO_CLOSE zhit_client *first = open_hit();
    print(zhit_ask_in_pieces(first, &pieces));
    ZHIT_AUTO_CLOSE zhit_client *second = open_hit();
    ask(second, "c");
}

static ssize_t give_one_byte(void *calls, void *bytes, size_t size) {
    (void)size;
    *(char *)bytes = 'n';
    return ++*(int *)calls == 1;
}

static void retry_upload(void) {
    int calls = 0;
    zhit_pieces pieces = {.size = sizeof pieces, .context = &calls, .source = give_one_byte};
    zhit_client *holder = open_hit();
    assert(zhit_ask(holder, "n", 1).outcome == ZHIT_ANSWERED);
    ZHIT_AUTO_CLOSE zhit_client *refused = open_with((zhit_options){.wait = "100ms"});
    assert(zhit_ask_in_pieces(refused, &pieces).outcome == ZHIT_BUSY);
    zhit_close(holder);
    ZHIT_AUTO_CLOSE zhit_client *again = open_hit();
    print(zhit_ask_in_pieces(again, &pieces));
}

static void reach_limit(void) {
    ZHIT_AUTO_CLOSE zhit_client *client = open_hit();
    ask(client, "g1000000");
    ask(client, "g1000001");
}

static void do_nothing(int number) {
    (void)number;
}

static void get_signals(void) {
    static char request[ZHIT_BODY_MAX] = "m";
    struct sigaction interrupt = {.sa_handler = do_nothing}; /* without SA_RESTART */
    struct itimerval often = {{0, 200}, {0, 200}};
    sigaction(SIGALRM, &interrupt, NULL);
    setitimer(ITIMER_REAL, &often, NULL);
    ZHIT_AUTO_CLOSE zhit_client *client = open_hit();
    for (int i = 0; i < 5; i++) {
        zhit_answer answer = zhit_ask(client, request, sizeof request);
        assert(answer.outcome == ZHIT_ANSWERED && answer.length == sizeof request - 1);
    }
}

static void print_tcp_options(void) {
    ZHIT_AUTO_CLOSE zhit_client *client = open_hit();
    const int names[][2] = {{SOL_SOCKET, SO_KEEPALIVE}, {IPPROTO_TCP, TCP_KEEPIDLE}, {IPPROTO_TCP, TCP_USER_TIMEOUT}};
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        int value = 0;
        socklen_t size = sizeof value;
        getsockopt(client->fd, names[i][0], names[i][1], &value, &size);
        printf("%d\n", value);
    }
}

static void omit_unit(void) {
    zhit_close(open_with((zhit_options){.wait = "5"}));
}

int main(int word_count, char **words) {
    static const struct {
        const char *name;
        void (*run)(void);
    } pages[] = {
        {"count", count},
        {"count-twice", count_twice},
        {"use-session", use_session},
        {"end-session", end_session},
        {"finish", finish},
        {"finish-session", finish_session},
        {"close-in-child", close_in_child},
        {"open-after-fork", open_after_fork},
        {"reopen-after-fork", reopen_after_fork},
        {"stop-in-child", stop_in_child},
        {"fail-in-source", fail_in_source},
        {"retry-upload", retry_upload},
        {"reach-limit", reach_limit},
        {"get-signals", get_signals},
        {"tcp-options", print_tcp_options},
        {"omit-unit", omit_unit},
    };
    assert(word_count > 2);
    addresses = words[2];
    key = words[3];
    for (size_t i = 0; i < sizeof pages / sizeof *pages; i++) {
        if (strcmp(words[1], pages[i].name) == 0) {
            pages[i].run();
            return 0;
        }
    }
    return 2;
}
