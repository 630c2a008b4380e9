"""A deadline frees the slot on every route, whoever stalls. Each case has a pool with one slot, which a second caller must get."""

from __future__ import annotations

import contextlib
import json
import socket
import struct
import time
from contextlib import closing
from typing import Any

import fixtures
import pytest
from common import SERVER, Page
from support import PATIENCE, Site, eventually, free_port

pytestmark = pytest.mark.needs("cc")

DEADLINE = "1s"
GRACE = 3  # Seconds. A server must also return within this time.
TOO_SLOW = "the caller was too slow"

# The requests have the same first letters as in SERVER: `b` gets a reply that fits into no buffer, and `c` runs until it is stopped.
PROGRAM = "while read -r line || [ $line ]; do case $line in b*) cat /dev/zero;; c) exec sleep 600;; esac; echo; done"
DOWNLOAD, HANG, QUICK = b"b20000000", b"c", b"i"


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
            if handler == "program":
                flags.append("--per-request")
            site.start("zhit", "serve", "--listen", self.address, f"--timeout={DEADLINE}", *flags, *command, log="worker")
            eventually("the pool is ready", lambda: "ready on" in site.log("worker"))
            return
        elsewhere = self._join_two_hosts() if route == "remote" else []
        if handler == "server":
            flags.append("--server")
        site.worker(*flags, *command)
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
        if self.route == "session":
            return self.caller("label=first", "ttl=10m")
        return self.caller("label=first")

    def check_slot_is_free(self, *options: str) -> None:
        second = self.caller(f"timeout={PATIENCE}s", *options)
        second.send(QUICK)
        assert second.ending() == ("E", 0, "")

    def await_log(self, text: str) -> None:
        eventually(f"the access log has {text!r}", lambda: (self.site.folder / "access.log").exists() and text in self.site.log("access"))

    def close(self) -> None:
        for caller in self._callers:
            caller.close()


@pytest.fixture
def pool(request, site):
    """The parameter names a route and a handler."""
    with closing(Pool(site, *request.param.split("-"))) as pool:
        yield pool
        assert "hung" not in site.log("worker"), "the server was blamed"


def on(*pools: str) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("pool", pools, indirect=True)


@on("serve-server", "remote-server", "shell-program", "shell-server", "broker-program", "broker-server", "direct-lines", "direct-server")
def test_a_handler_that_hangs_frees_the_slot(pool):
    client = {"shell": ["--pool=./app.sock"], "broker": ["--route=broker"], "direct": ["--route=direct"]}.get(pool.route)
    if client:
        deadline = [] if pool.route == "shell" else [f"--timeout={DEADLINE}"]
        pool.site.run("zhit", "client", *client, *deadline, HANG.decode(), code=124)
    else:
        first = pool.first_caller()
        first.send(HANG)
        assert first.ending()[:2] == ("F", 124)
        first.close()
    pool.check_slot_is_free()


def stall_an_upload(pool: Pool, *, trickles: bool) -> None:
    first = pool.first_caller()
    first.send(b"_", b"D")
    reason = "before the request was complete" if pool.handler == "server" else TOO_SLOW

    def is_logged() -> bool:
        with contextlib.suppress(ConnectionError):
            if trickles:
                first.send(b"_", b"D")
        return (pool.site.folder / "access.log").exists() and reason in pool.site.log("access")

    if pool.route == "tcp":
        pool.await_log("first")  # Bytes that arrive after the end would reset the connection, and with it the `X`.
    else:
        eventually("the access log has the reason", is_logged)
    pool.check_slot_is_free()
    if pool.handler != "server":
        assert first.ending()[:2] == ("F", 124)
    kind, code, text = first.ending()
    assert (kind, code, reason in text) == ("X", 6 if pool.handler == "server" else 124, True)


@on("serve-program", "serve-lines", "serve-server", "tcp-program", "remote-program", "session-program")
def test_a_caller_that_pauses_its_upload_loses_the_slot(pool):
    stall_an_upload(pool, trickles=False)


@on("serve-program", "listen-program", "tcp-server", "remote-program", "resumed-lines")
def test_a_caller_that_trickles_its_upload_loses_the_slot(pool):
    stall_an_upload(pool, trickles=True)


@on(
    "serve-program",
    "serve-server",
    "listen-server",
    "tcp-server",
    "remote-program",
    "remote-server",
    "session-program",
    "session-server",
    "resumed-server",
)
def test_a_caller_that_does_not_read_its_reply_loses_the_slot_but_keeps_its_session(pool):
    first = pool.first_caller()
    first.send(DOWNLOAD)
    is_kept = pool.route in ("session", "resumed")
    if is_kept:
        eventually("the listener has given up", lambda: TOO_SLOW in pool.site.log("listener"))
    else:
        pool.await_log(TOO_SLOW)
        pool.check_slot_is_free()
    kind, code, text = first.ending()
    assert (kind, code, TOO_SLOW in text, "session is kept" in text) == ("X", 124, True, is_kept)
    if is_kept:
        pool.check_slot_is_free(f"hit={first.key}")


@on("serve-program", "listen-server", "remote-program", "session-program")
def test_a_caller_that_reads_its_failure_keeps_its_hit_however_long_it_then_waits(pool):
    first = pool.first_caller()
    is_upload = pool.handler != "server"
    first.send(HANG, b"D" if is_upload else b"E")
    assert first.ending()[:2] == ("F", 124)
    if is_upload:
        first.send(b"")
    time.sleep(2 * GRACE)
    first.send(HANG)
    assert first.ending()[:2] == ("F", 124)
