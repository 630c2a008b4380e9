/* A server without a library that streams its requests. The first process reads one byte of a request, and crashes as
   soon as more has arrived. Later processes answer. Each appends a line to the file `notes` when it reads that byte. */
#include <arpa/inet.h>
#include <fcntl.h>
#include <poll.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

static void begin_request(int fd) {
    int notes = open("notes", O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    int is_first = lseek(notes, 0, SEEK_END) == 0;
    if (write(notes, "begun\n", 6) != 6) _exit(1);
    close(notes);
    struct pollfd rest = {.fd = fd, .events = POLLIN};
    if (is_first && poll(&rest, 1, -1) > 0) _exit(9);
}

static void serve(int fd) {
    unsigned char head[5];
    for (int has_begun = 0; recv(fd, head, sizeof head, MSG_WAITALL) == sizeof head;) {
        uint32_t left = 0;
        memcpy(&left, head + 1, sizeof left);
        char byte = 0;
        for (left = ntohl(left); left > 0 && recv(fd, &byte, 1, 0) == 1; left--) {
            if ((head[0] == 'D' || head[0] == 'E') && !has_begun++) begin_request(fd);
        }
        if (head[0] == 'E') send(fd, "E\0\0\0\2ok", 7, 0);
    }
    close(fd);
}

int main(void) {
    const char *room = getenv("ROOM");
    if (!room || chdir(room)) return 1;
    for (;;) serve(accept(3, NULL, NULL));
}
