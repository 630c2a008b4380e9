"""A large request that the listener does not read gets an error that names the time limit."""
# needs: cc

import fixtures
from common import Page, tcp_listener
from support import Site

CLIENT = """
#include "zhit.h"
#include <sys/syscall.h>

/* Replaces the C library's function, to shorten the client's minute to a second. */
int setsockopt(int fd, int level, int name, const void *value, socklen_t size) {
    int second = 1000;
    return syscall(SYS_setsockopt, fd, level, name, level == IPPROTO_TCP && name == TCP_USER_TIMEOUT ? &second : value, size);
}

int main(int count, char **words) {
    static char request[30000000];
    puts(zhit_ask(zhit_open(words[1], NULL, NULL), request, sizeof request).text);
}
"""

with Site() as site:
    site.worker("--slots", "1", "--builtin", "echo")
    holder = Page(site.listener("--wait", "30s"))
    holder.ask(b"takes the only slot")
    reason = site.run(fixtures.c(CLIENT, name="client.c"), tcp_listener(site, "--wait", "50s"))
    assert "accepted no data for 60 s, the limit over TCP" in reason, reason
