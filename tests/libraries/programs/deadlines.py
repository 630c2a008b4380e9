"""A deadline frees the slot on every route, whoever stalls. Each cell has a pool with one slot, which a second caller must get.

To run only some cells, pass routes, handlers or stalls as arguments."""
# needs: cc

from __future__ import annotations

import contextlib
import json
import socket
import struct
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import fixtures
from common import SERVER, Page, frame
from support import PATIENCE, Site, equal, eventually, free_port

DEADLINE = "1s"
GRACE = 3  # Seconds. A server must also return within this time.
CELLS_AT_ONCE = 4
TOO_SLOW = "the caller was too slow"

# The requests have the same first letters as in SERVER: `b` gets a reply that fits into no buffer, and `c` runs until it is stopped.
PROGRAM = "while read -r line || [ $line ]; do case $line in b*) cat /dev/zero;; c) exec sleep 600;; esac; echo; done"
DOWNLOAD, HANG, QUICK = b"b20000000", b"c", b"i"

CELLS = """
serve    program  pause trickle unread prompt
serve    lines    pause
serve    server   pause unread hang
listen   program  trickle
listen   server   unread prompt
tcp      program  pause
tcp      server   trickle unread
remote   program  pause trickle unread prompt
remote   server   unread hang
session  program  pause unread prompt
session  server   unread
resumed  lines    trickle
resumed  server   unread
shell    program  hang
shell    server   hang
broker   program  hang
broker   server   hang
direct   lines    hang
direct   server   hang
"""


def host_address() -> str:
    """A layout refuses the ports that the kernel assigns, so the number of such a port selects an unused loopback address instead."""
    high, low = divmod(free_port(), 256)
    return f"127.254.{high}.{low}:7420"


class Caller(Page):
    def __init__(self, address: str, options: str) -> None:
        host, is_tcp, port = address.partition(":")
        self.socket = socket.socket(socket.AF_INET if is_tcp else socket.AF_UNIX)
        self.socket.settimeout(PATIENCE)
        self.socket.connect((host, int(port)) if is_tcp else address)
        self.file = self.socket.makefile("rb")
        self.key = ""
        self.send(options.encode(), b"H")

    def ending(self) -> tuple[str, int, str]:
        """Skips the body of a reply. Returns the type of its last frame, with the code and text of `F` and `X`."""
        while True:
            kind, length = struct.unpack(">cI", self.file.read(5))
            payload = self.file.read(length)
            if kind == b"K":
                self.key = payload.decode()
            elif kind == b"E":
                return "E", 0, ""
            elif kind in b"FX":
                return kind.decode(), int.from_bytes(payload[:4], "big"), payload[4 if kind == b"F" else 20 :].decode()


class Pool:
    def __init__(self, site: Site, route: str, handler: str) -> None:
        self.site, self.route, self.handler = site, route, handler
        self.address = f"127.0.0.1:{free_port()}" if route == "tcp" else str(site.folder / "app.sock")
        self._callers: list[Caller] = []
        flags = ["--slots=1", f"--grace={GRACE}s", "--access-log=access.log"]
        program = ["--", "sh", "-c", PROGRAM]
        command: list[Any] = {"program": program, "lines": ["--framing=lines", *program], "server": ["--", fixtures.c(SERVER)]}[handler]
        if route in ("serve", "shell"):
            flags += ["--per-request"] * (handler == "program")
            site.start("zhit", "serve", "--listen", self.address, f"--timeout={DEADLINE}", *flags, *command, log="worker")
            eventually("the pool is ready", lambda: "ready on" in site.log("worker"))
            return
        elsewhere = self._join_two_hosts() if route == "remote" else []
        site.worker(*flags, *["--server"] * (handler == "server"), *command)
        site.listener(f"--timeout={DEADLINE}", *elsewhere, address=self.address)

    def _join_two_hosts(self) -> list[str]:
        """Puts the site on the host beta, and returns the flags for a listener on alpha."""
        keys = {host: self.site.run("zhit", "keygen", f"--out={host}.key").strip() for host in ("alpha", "beta")}
        hosts = {host: {"address": host_address(), "key": key} for host, key in keys.items()}
        layout = self.site.write("two.yaml", json.dumps({"cluster": "test", "hosts": hosts}))
        self.site.env.update(ZHIT_LAYOUT=str(layout), ZHIT_HOST="beta", ZHIT_KEY="beta.key")
        on_alpha = ["--host=alpha", "--key=alpha.key"]
        self.site.start("zhit", "broker", *on_alpha, log="alpha")
        return on_alpha

    def caller(self, *options: str) -> Caller:
        self._callers.append(Caller(self.address, "\n".join([f"wait={PATIENCE}s", *options])))
        return self._callers[-1]

    def first_caller(self) -> Caller:
        if self.route == "resumed":
            return self.caller("label=first", "ttl=10m", "hit=" + self.site.run("zhit", "client", "--open").strip())
        return self.caller("label=first", *["ttl=10m"] * (self.route == "session"))

    def check_slot_is_free(self, *options: str) -> None:
        second = self.caller(f"timeout={PATIENCE}s", *options)
        second.send(QUICK)
        equal(second.ending(), ("E", 0, ""))

    def await_log(self, text: str) -> None:
        eventually(f"the access log has {text!r}", lambda: (self.site.folder / "access.log").exists() and text in self.site.log("access"))

    def close(self) -> None:
        for caller in self._callers:
            caller.close()


def hang(pool: Pool) -> None:
    client = {"shell": ["--pool=./app.sock"], "broker": ["--route=broker"], "direct": ["--route=direct"]}.get(pool.route)
    if client:
        deadline = [f"--timeout={DEADLINE}"] * (pool.route != "shell")
        pool.site.run("zhit", "client", *client, *deadline, HANG.decode(), code=124)
    else:
        first = pool.first_caller()
        first.send(HANG)
        equal(first.ending()[:2], ("F", 124))
        first.close()
    pool.check_slot_is_free()


def pause(pool: Pool, *, trickles: bool = False) -> None:
    first = pool.first_caller()
    first.send(b"_", b"D")
    reason = "before the request was complete" if pool.handler == "server" else TOO_SLOW

    def is_logged() -> bool:
        with contextlib.suppress(ConnectionError):
            first.socket.sendall(frame(b"D", b"_") * trickles)
        return (pool.site.folder / "access.log").exists() and reason in pool.site.log("access")

    if pool.route == "tcp":
        pool.await_log("first")  # Bytes that arrive after the end would reset the connection, and with it the `X`.
    else:
        eventually("the access log has the reason", is_logged)
    pool.check_slot_is_free()
    if pool.handler != "server":
        equal(first.ending()[:2], ("F", 124))
    kind, code, text = first.ending()
    equal((kind, code, reason in text), ("X", 6 if pool.handler == "server" else 124, True))


def trickle(pool: Pool) -> None:
    pause(pool, trickles=True)


def unread(pool: Pool) -> None:
    first = pool.first_caller()
    first.send(DOWNLOAD)
    is_kept = pool.route in ("session", "resumed")
    if is_kept:
        eventually("the listener has given up", lambda: TOO_SLOW in pool.site.log("listener"))
    else:
        pool.await_log(TOO_SLOW)
        pool.check_slot_is_free()
    kind, code, text = first.ending()
    equal((kind, code, TOO_SLOW in text, "session is kept" in text), ("X", 124, True, is_kept))
    if is_kept:
        pool.check_slot_is_free(f"hit={first.key}")


def prompt(pool: Pool) -> None:
    """A caller that takes its failure keeps its Hit, however long it waits afterwards."""
    first = pool.first_caller()
    is_upload = pool.handler != "server"
    first.send(HANG, b"D" if is_upload else b"E")
    equal(first.ending()[:2], ("F", 124))
    first.socket.sendall(frame(b"E", b"") * is_upload)
    time.sleep(2 * GRACE)
    first.send(HANG)
    equal(first.ending()[:2], ("F", 124))


def check(cell: tuple[str, str, str]) -> None:
    route, handler, stall = cell
    with Site() as site, contextlib.closing(Pool(site, route, handler)) as pool:
        {test.__name__: test for test in (hang, pause, trickle, unread, prompt)}[stall](pool)
        assert "hung" not in site.log("worker"), "the server was blamed"


def main() -> None:
    rows = [line.split() for line in CELLS.strip().splitlines()]
    every_cell = [(route, handler, stall) for route, handler, *stalls in rows for stall in stalls]
    cells = [cell for cell in every_cell if set(sys.argv[1:]) <= set(cell)]
    fixtures.c(SERVER)
    with ThreadPoolExecutor(CELLS_AT_ONCE) as threads:
        results = {cell: threads.submit(check, cell) for cell in cells}
    failed = [f"{' '.join(cell)}: {result.exception()!r}" for cell, result in results.items() if result.exception()]
    assert cells, "no cell has all these words"
    assert not failed, "\n".join([f"{len(failed)} of {len(cells)} cells have failed:", *failed])


main()
