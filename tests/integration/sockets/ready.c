/* A server without a library that says that it works. Its argument says what it does then. It answers an empty request. */
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

int main(int count, char **words) {
    const char *then = words[count - 1];
    for (int is_first = 1;; is_first = 0) {
        int fd = accept(3, NULL, NULL);
        int says = getenv("ZHIT_READY") && is_first;
        for (int times = says ? 1 + !strcmp(then, "repeats") : 0; times > 0; times--) send(fd, "Y\0\0\0\0", 5, 0);
        if (!says && is_first) return 8;
        if (!strcmp(then, "crashes")) return 9;
        unsigned char head[5];
        char payload[256];
        while (strcmp(then, "closes") && recv(fd, head, 5, MSG_WAITALL) == 5) {
            if (head[4]) recv(fd, payload, head[4], MSG_WAITALL);
            if (head[0] == 'E') send(fd, "E\0\0\0\2ok", 7, 0);
        }
        close(fd);
    }
}
