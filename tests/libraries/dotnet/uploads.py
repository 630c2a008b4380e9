"""A call lets go of the caller's streams, and a request that exceeds the TCP limit names it: Uploads.cs passes."""
# needs: dotnet cc
# release: other platforms, again with mono

import fixtures
from common import again_with
from support import Site, equal

SHORTER_LIMIT = """
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/syscall.h>
#include <unistd.h>

int setsockopt(int fd, int level, int name, const void *value, socklen_t size) {
    const int milliseconds = 200;
    return syscall(SYS_setsockopt, fd, level, name, level == IPPROTO_TCP && name == TCP_USER_TIMEOUT ? &milliseconds : value, size);
}
"""

with Site() as site:
    page = fixtures.dotnet("Uploads", again_with())
    equal(site.run(*page, "streams"), "done\n")
    if not again_with():  # On mono, the client sets no limit.
        shorter = fixtures.c(SHORTER_LIMIT, "-shared", "-fPIC", name="shorter.c")
        equal(site.run(*page, "limit", env={"LD_PRELOAD": str(shorter)}), "done\n")
