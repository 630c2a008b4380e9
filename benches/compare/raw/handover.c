/* The least work that a listener and a worker must do for a short page. Usage: handover threads|loop SOCKET SERVER
   One process accepts clients, and passes each connection to a free slot of another one. That sends the request to the server, and the
   reply to the client. Each slot has a thread, as in zhit, or one loop serves all slots. There are no leases, deadlines or error checks. */
#define _GNU_SOURCE
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

enum { SLOTS = 52, PIECE = 4096 };

static struct sockaddr_un ours = {AF_UNIX, {0}}, theirs = {AF_UNIX, {0}};
static int inboxes[SLOTS][2], answers[2]; /* the listener has the first ends */
static int clients[SLOTS], servers[SLOTS], epoll = -1;

/* Sends this descriptor, or receives one if it is -1. */
static int pass(int socket, int fd) {
    char byte = 0;
    struct iovec bytes = {&byte, 1};
    union { struct cmsghdr head; char space[CMSG_SPACE(sizeof fd)]; } control = {{CMSG_LEN(sizeof fd), SOL_SOCKET, SCM_RIGHTS}};
    struct msghdr message = {.msg_iov = &bytes, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = sizeof control};
    memcpy(CMSG_DATA(&control.head), &fd, sizeof fd);
    if (fd >= 0) return (int)sendmsg(socket, &message, 0);
    recvmsg(socket, &message, 0);
    memcpy(&fd, CMSG_DATA(&control.head), sizeof fd);
    return fd;
}

static void begin(int slot) {
    char request[PIECE];
    clients[slot] = pass(inboxes[slot][1], -1);
    servers[slot] = socket(AF_UNIX, SOCK_STREAM, 0);
    connect(servers[slot], (struct sockaddr *)&theirs, sizeof theirs);
    ssize_t count = recv(clients[slot], request, sizeof request, 0);
    send(servers[slot], request, count > 0 ? (size_t)count : 0, MSG_NOSIGNAL);
}

/* Passes on what the server has sent. Returns whether the page has ended. */
static int reply(int slot) {
    char piece[PIECE];
    ssize_t count;
    while ((count = recv(servers[slot], piece, sizeof piece, MSG_DONTWAIT)) > 0) send(clients[slot], piece, (size_t)count, MSG_NOSIGNAL);
    if (count < 0) return 0;
    close(servers[slot]);
    send(answers[1], &slot, sizeof slot, 0);
    shutdown(clients[slot], SHUT_RDWR);
    if (epoll >= 0) epoll_ctl(epoll, EPOLL_CTL_DEL, clients[slot], 0);
    close(clients[slot]);
    return 1;
}

static void *serve_slot(void *number) {
    for (int slot = (int)(long)number;;) {
        begin(slot);
        struct pollfd ends[2] = {{servers[slot], POLLIN, 0}, {clients[slot], POLLIN, 0}};
        do poll(ends, 2, -1);
        while (!reply(slot));
    }
    return 0;
}

static void watch(int fd, int number) { epoll_ctl(epoll, EPOLL_CTL_ADD, fd, &(struct epoll_event){EPOLLIN, {.fd = number}}); }

static void serve_all_slots(void) {
    epoll = epoll_create1(0);
    for (int slot = 0; slot < SLOTS; slot++) watch(inboxes[slot][1], slot);
    for (struct epoll_event events[SLOTS];;)
        for (int at = 0, count = epoll_wait(epoll, events, SLOTS, -1); at < count; at++) {
            int number = events[at].data.fd;
            if (number < SLOTS) begin(number), watch(servers[number], SLOTS + number), watch(clients[number], 2 * SLOTS);
            else if (number < 2 * SLOTS) reply(number - SLOTS);
        }
}

static void accept_clients(void) {
    int listener = socket(AF_UNIX, SOCK_STREAM, 0), idle[SLOTS], count = 0, slot;
    if (bind(listener, (struct sockaddr *)&ours, sizeof ours) || listen(listener, 1024)) return;
    for (; count < SLOTS; count++) idle[count] = count;
    for (char byte;;) {
        struct pollfd ready[2] = {{answers[0], POLLIN, 0}, {listener, count > 0 ? POLLIN : 0, 0}};
        poll(ready, 2, -1);
        while (ready[0].revents && recv(answers[0], &slot, sizeof slot, MSG_DONTWAIT) > 0) close(clients[idle[count++] = slot]);
        if (!ready[1].revents) continue;
        slot = idle[--count];
        clients[slot] = accept(listener, 0, 0);
        recv(clients[slot], &byte, 1, MSG_PEEK);
        pass(inboxes[slot][0], clients[slot]);
    }
}

int main(int count, char **words) {
    if (count < 4) return 2;
    strncpy(ours.sun_path, words[2], sizeof ours.sun_path - 1);
    strncpy(theirs.sun_path, words[3], sizeof theirs.sun_path - 1);
    for (int slot = 0; slot < SLOTS; slot++) socketpair(AF_UNIX, SOCK_DGRAM, 0, inboxes[slot]);
    socketpair(AF_UNIX, SOCK_DGRAM, 0, answers);
    if (fork()) return accept_clients(), 1;
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (!strcmp(words[1], "loop")) serve_all_slots();
    pthread_t thread;
    for (long slot = 1; slot < SLOTS; slot++) pthread_create(&thread, 0, serve_slot, (void *)slot);
    serve_slot(0);
}
