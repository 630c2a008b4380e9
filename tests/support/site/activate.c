/* Starts a program with a listening socket, like a socket unit of systemd.
   Usage: activate PATH passed|closed PROGRAM ARGUMENT...
   With `closed`, the program does not get the socket, although its environment says so. */
#include "../../../libraries/c/zhit.h"

int main(int count, char **words) {
    char pid[24];
    int listener;
    close(3); /* Whoever started the tests may have left a descriptor here. */
    listener = count > 3 ? zhit_socket_(words[1], 1) : -1;
    if (listener != 3) return 1;
    if (!strcmp(words[2], "passed")) fcntl(listener, F_SETFD, 0);
    snprintf(pid, sizeof pid, "%ld", (long)getpid());
    setenv("LISTEN_PID", pid, 1);
    setenv("LISTEN_FDS", "1", 1);
    return execv(words[3], words + 3);
}
