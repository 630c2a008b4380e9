/* Clients and servers for libzmq and NATS, which echo and do nothing else. A client prints the microseconds of each call.
   Usage: peers zmq-echo ENDPOINT | zmq-proxy ENDPOINT SERVER | zmq-call ENDPOINT COUNT TEXT
          peers nats-echo PORT READY_FILE | nats-call PORT COUNT TEXT */
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <zmq.h>

enum { BYTES_MAX = 1024 };

static void *context, *dealer;
static int nats;
static FILE *from_nats;

static void check(int is_good, const char *what) {
    if (!is_good) perror(what), exit(1);
}

static double microseconds(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec * 1e6 + (double)now.tv_nsec / 1e3;
}

static void *open_zmq(int kind, const char *endpoint) {
    if (!context) context = zmq_ctx_new();
    void *socket = zmq_socket(context, kind);
    check(socket && (kind == ZMQ_ROUTER ? zmq_bind : zmq_connect)(socket, endpoint) == 0, endpoint);
    return socket;
}

static void echo_zmq(void *router) {
    zmq_msg_t frame;
    zmq_msg_init(&frame);
    while (zmq_msg_recv(&frame, router, 0) >= 0) zmq_msg_send(&frame, router, zmq_msg_more(&frame) ? ZMQ_SNDMORE : 0);
}

static void call_zmq(const char *text) {
    char reply[BYTES_MAX];
    int length = zmq_send(dealer, text, strlen(text), 0);
    check(length >= 0 && zmq_recv(dealer, reply, sizeof reply, 0) == length, "cannot call libzmq");
}

/* Returns the next line of the server that begins with `start`. */
static const char *await_nats(const char *start) {
    static char line[BYTES_MAX];
    do {
        check(fgets(line, sizeof line, from_nats) != NULL, "cannot read from NATS");
        if (strcmp(line, "PING\r\n") == 0) dprintf(nats, "PONG\r\n");
    } while (strncmp(line, start, strlen(start)) != 0);
    return line;
}

/* Returns when the server knows the subscription. */
static void open_nats(const char *port, const char *subject) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(atoi(port)), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    nats = socket(AF_INET, SOCK_STREAM, 0);
    check(connect(nats, (struct sockaddr *)&address, sizeof address) == 0, "cannot connect to NATS");
    setsockopt(nats, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    from_nats = fdopen(nats, "r");
    dprintf(nats, "CONNECT {\"verbose\":false}\r\nSUB %s 1\r\nPING\r\n", subject);
    await_nats("PONG");
}

/* Returns the text of the next message, with its CR LF. */
static const char *receive_nats(void) {
    await_nats("MSG");
    return await_nats("");
}

static void send_nats(const char *subjects, const char *text, size_t length) {
    char message[2 * BYTES_MAX];
    int size = snprintf(message, sizeof message, "PUB %s %zu\r\n%.*s\r\n", subjects, length, (int)length, text);
    check(send(nats, message, (size_t)size, 0) == size, "cannot write to NATS");
}

static void echo_nats(void) {
    for (;;) {
        const char *text = receive_nats();
        send_nats("reply", text, strlen(text) - 2);
    }
}

static void call_nats(const char *text) {
    send_nats("echo reply", text, strlen(text));
    check(strlen(receive_nats()) == strlen(text) + 2, "cannot call NATS");
}

static int measure(void (*call)(const char *), const char *count, const char *text) {
    check(strlen(text) + 2 < BYTES_MAX, "the text is too long");
    for (int left = atoi(count); left > 0; left--) {
        double start = microseconds();
        call(text);
        printf("%.2f\n", microseconds() - start);
    }
    return 0;
}

int main(int count, char **words) {
    if (count == 3 && strcmp(words[1], "zmq-echo") == 0) {
        echo_zmq(open_zmq(ZMQ_ROUTER, words[2]));
    } else if (count == 4 && strcmp(words[1], "zmq-proxy") == 0) {
        zmq_proxy(open_zmq(ZMQ_ROUTER, words[2]), open_zmq(ZMQ_DEALER, words[3]), NULL);
    } else if (count == 5 && strcmp(words[1], "zmq-call") == 0) {
        dealer = open_zmq(ZMQ_DEALER, words[2]);
        return measure(call_zmq, words[3], words[4]);
    } else if (count == 4 && strcmp(words[1], "nats-echo") == 0) {
        open_nats(words[2], "echo");
        check(fopen(words[3], "w") != NULL, words[3]);
        echo_nats();
    } else if (count == 5 && strcmp(words[1], "nats-call") == 0) {
        open_nats(words[2], "reply");
        return measure(call_nats, words[3], words[4]);
    }
    return 2;
}
