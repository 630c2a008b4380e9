"""Uses the installed wheel. With the argument `windows`, it first removes what Python lacks on that system."""

import asyncio
import os
import select
import signal
import socket
import sys


class Loop(asyncio.SelectorEventLoop):
    def add_reader(self, *_):
        raise NotImplementedError

    add_writer = add_reader


loop = Loop()
if sys.argv[2] == "windows":
    missing = {
        os: "fork register_at_fork",
        select: "poll epoll POLLIN POLLOUT",
        signal: "SIGPIPE pthread_sigmask",
        socket: "AF_UNIX MSG_NOSIGNAL MSG_DONTWAIT TCP_KEEPIDLE TCP_KEEPINTVL TCP_KEEPCNT TCP_USER_TIMEOUT",
    }
    for module, names in missing.items():
        for name in names.split():
            delattr(module, name)

import zhit

assert zhit.__file__.startswith(sys.prefix)
if sys.argv[2] == "linux":
    assert zhit.Pool(dict, in_process=True).call("get", "key", "default") == "default"


async def page():
    async with zhit.AsyncHit(sys.argv[1]) as hit:
        return await hit.ask(b"a" * 3_000_000)


assert (loop.run_until_complete if sys.argv[2] == "windows" else asyncio.run)(page()) == b"A" * 3_000_000
with zhit.Hit(sys.argv[1], label="/") as hit:
    print(hit.ask("page").decode())
try:
    zhit.Hit("missing.sock")
except OSError as error:
    print(error.strerror)
