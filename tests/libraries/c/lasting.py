"""The threads of a server with `setup` live on, and SIGTERM stops each server in order."""
# needs: cc
# release: other compilers, again with -fsanitize=address,undefined
# release: other compilers, again with -fsanitize=thread

from __future__ import annotations

import re
import signal
import socket
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from pathlib import Path

import fixtures
from common import again_with
from support import PATIENCE, Site, equal, eventually

NUMBERS = count()
FLAGS = ["-pthread", again_with(), "-fno-sanitize-recover=undefined"] if again_with() else ["-std=c99"]
PROGRAM = fixtures.c(fixtures.TESTS / "c/lasting.c", "-g", *FLAGS)


class Connection:
    """A connection to the server, as a worker makes it."""

    def __init__(self, path: Path) -> None:
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.settimeout(PATIENCE)
        self.socket.connect(str(path))

    def send(self, request: str, kind: bytes = b"E") -> Connection:
        self.socket.sendall(kind + len(request).to_bytes(4, "big") + request.encode())
        return self

    def reply(self) -> str:
        head = self.socket.recv(5, socket.MSG_WAITALL)
        equal(head[:1], b"E")
        return self.socket.recv(int.from_bytes(head[1:], "big"), socket.MSG_WAITALL).decode()

    def ask(self, request: str = "thread") -> str:
        return self.send(request).reply()

    def end(self) -> None:
        """Waits until the server has closed the connection, too."""
        with self.socket:
            self.socket.shutdown(socket.SHUT_WR)
            equal(self.socket.recv(1), b"")


class Server:
    """lasting.c, with the socket that a worker would give it."""

    def __init__(self, site: Site, *words: str, slots: int | None = None, **variables: str) -> None:
        self.site, self.name = site, f"server{next(NUMBERS)}"
        self.path = site.folder / f"{self.name}.sock"
        env = {"ZHIT_SERVER_SOCKET": str(self.path), "TSAN_OPTIONS": "halt_on_error=1 atexit_sleep_ms=0", **variables}
        if slots:
            env["ZHIT_SLOTS"] = str(slots)
        with socket.create_server(str(self.path), family=socket.AF_UNIX) as listener:
            self.process = site.start(PROGRAM, *words, log=self.name, env=env, stdin=listener)

    def connect(self) -> Connection:
        return Connection(self.path)

    def hit(self) -> Connection:
        return self.connect().send("slot=w1/1", b"H")

    def page(self, request: str = "thread") -> str:
        hit = self.hit()
        reply = hit.ask(request)
        hit.end()
        return reply

    def events(self) -> list[str]:
        return re.findall(r"<(.*)>", self.site.log(self.name))

    def expect(self, event: str) -> None:
        eventually(f"the server has logged {event}", lambda: event in self.events())

    def stop(self) -> list[str]:
        self.process.terminate()
        equal(self.process.wait(PATIENCE), 0)
        return self.events()


def the_first_connection_learns_that_the_server_works(site: Site) -> None:
    for words, slots in ((["setup"], 1), (["setup"], 3), ([], 1)):
        server = Server(site, *words, slots=slots, ZHIT_READY="1")
        probe = server.connect()
        equal(probe.socket.recv(5, socket.MSG_WAITALL), b"Y\0\0\0\0")
        equal(len([event for event in server.events() if event.startswith("setup")]), slots if words else 0)
        probe.end()
        server.connect().end()
        server.stop()


def one_slot_is_the_main_thread(site: Site) -> None:
    server = Server(site, "setup", "teardown", slots=1)
    silent = server.connect()
    equal([server.page(), server.page()], ["1 main", "1 main"])
    equal(server.connect().send("broadcast=1", b"H").ask(), "0")

    gate = site.write("call-gate", "")
    busy = server.hit().send("wait")
    server.expect("wait 1")
    server.connect().end()  # A probe.
    equal(server.connect().send("broadcast=2", b"H").ask(), "0")
    silent.send("slot=w1/1", b"H").send("thread")
    gate.unlink()
    equal(busy.reply(), "1 main")
    busy.end()
    equal(silent.reply(), "1 main")
    equal(server.stop(), ["setup 1", "close 1", "close 1", "wait 1", "close 1", "close 1", "teardown 1", "exit 1"])


def each_slot_has_a_thread(site: Site) -> None:
    gate = site.write("setup-gate", "")
    server = Server(site, "setup", "teardown", slots=3)
    first = server.hit().send("wait")
    server.expect("setup 3")
    assert not any(event.startswith("wait") for event in server.events())
    gate.unlink()
    hits = [first, server.hit().send("thread"), server.hit().send("thread")]
    equal(sorted(hit.reply() for hit in hits), ["1", "2", "3"])
    for hit in hits:
        hit.end()
    with ThreadPoolExecutor(5) as pool:
        assert set(pool.map(server.page, ["thread"] * 200)) <= {"1", "2", "3"}
    events = server.stop()
    equal(sorted(event for event in events if event.startswith("teardown")), ["teardown 1", "teardown 2", "teardown 3"])
    equal(events[-1], "exit 0")


def threads_start_as_needed(site: Site) -> None:
    server = Server(site, "setup")
    equal({server.page() for _ in range(20)}, {"1"})
    first = server.hit()
    equal([first.ask(), server.page(), server.page()], ["1", "2", "2"])
    server.stop()

    server = Server(site, "teardown", slots=1)
    equal(server.page(), "0 main")
    equal(server.stop(), ["close 0", "teardown 0", "exit 0"])


def a_failed_setup_ends_the_process(site: Site) -> None:
    server = Server(site, "setup", "teardown", "fail", slots=2)
    equal(server.process.wait(PATIENCE), 1)
    equal(sorted(server.events()), ["exit 0", "setup 1", "setup 2", "teardown 1"])
    assert "the function `setup` has failed with 7" in site.log(server.name)


def a_stop_waits_for_calls(site: Site, *words: str) -> None:
    for is_patient in (True, False):
        server = Server(site, *words, slots=2)
        gate = site.write("call-gate", "")
        silent, idle, busy = server.connect(), server.hit(), server.hit()
        idle.ask()
        busy.send("wait")
        eventually("the call runs", lambda server=server: "<wait" in site.log(server.name))
        server.process.terminate()
        equal([idle.socket.recv(1), silent.socket.recv(1)], [b"", b""])
        if is_patient:
            gate.unlink()
            busy.reply()
        else:
            server.process.terminate()
        equal(server.process.wait(PATIENCE), 0 if is_patient else -signal.SIGTERM)
        equal("exit 0" in server.events(), is_patient)
        equal(site.log(server.name).count("<close"), 2 if is_patient else 1)
        gate.unlink(missing_ok=True)


def sigterm_belongs_to_the_user(site: Site) -> None:
    for word in ("handle", "ignore"):
        server = Server(site, word)
        equal([server.page("stop"), server.page()], ["0", "0"])
    server = Server(site)
    equal([server.page("fork"), server.page()], [str(int(signal.SIGTERM)), "0"])
    server.stop()


with Site() as site:
    the_first_connection_learns_that_the_server_works(site)
    one_slot_is_the_main_thread(site)
    each_slot_has_a_thread(site)
    threads_start_as_needed(site)
    a_failed_setup_ends_the_process(site)
    a_stop_waits_for_calls(site)
    a_stop_waits_for_calls(site, "setup", "teardown")
    sigterm_belongs_to_the_user(site)
