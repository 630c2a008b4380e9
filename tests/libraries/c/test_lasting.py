"""The threads of a server with `setup` outlive their Hits, and SIGTERM shuts every server down cleanly."""

from __future__ import annotations

import functools
import itertools
import re
import signal
import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import fixtures
import pytest
from support import PATIENCE, Site, eventually

pytestmark = pytest.mark.needs("cc")

NUMBERS = itertools.count()
SANITIZERS = ("-fsanitize=address,undefined", "-fsanitize=thread")
BUILDS = [pytest.param("", id="plain"), *(pytest.param(flag, marks=[pytest.mark.release, pytest.mark.needs(flag)]) for flag in SANITIZERS)]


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
        assert head[:1] == b"E"
        return self.socket.recv(int.from_bytes(head[1:], "big"), socket.MSG_WAITALL).decode()

    def ask(self, request: str = "thread") -> str:
        return self.send(request).reply()

    def end(self) -> None:
        """Waits until the server has closed the connection, too."""
        with self.socket:
            self.socket.shutdown(socket.SHUT_WR)
            assert self.socket.recv(1) == b""


class Server:
    """lasting.c, with the socket that a worker would give it."""

    def __init__(self, site: Site, program: Path, *words: str, slots: int | None = None, **variables: str) -> None:
        self.site, self.name = site, f"server{next(NUMBERS)}"
        self.path = site.folder / f"{self.name}.sock"
        env = {"ZHIT_SERVER_SOCKET": str(self.path), "TSAN_OPTIONS": "halt_on_error=1 atexit_sleep_ms=0", **variables}
        if slots:
            env["ZHIT_SLOTS"] = str(slots)
        with socket.create_server(str(self.path), family=socket.AF_UNIX) as listener:
            self.process = site.start(program, *words, log=self.name, env=env, stdin=listener)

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
        assert self.process.wait(PATIENCE) == 0
        return self.events()


@pytest.fixture(scope="module", params=BUILDS)
def program(request):
    flags = ["-pthread", request.param, "-fno-sanitize-recover=undefined"] if request.param else ["-std=c99"]
    return fixtures.c(fixtures.TESTS / "c/lasting.c", "-g", *flags)


@pytest.fixture
def start(site, program):
    return functools.partial(Server, site, program)


@pytest.mark.parametrize(("words", "slots"), [(["setup"], 1), (["setup"], 3), ([], 1)])
def test_the_first_connection_learns_that_the_server_works(start, words, slots):
    server = start(*words, slots=slots, ZHIT_READY="1")
    probe = server.connect()
    assert probe.socket.recv(5, socket.MSG_WAITALL) == b"Y\0\0\0\0"
    assert len([event for event in server.events() if event.startswith("setup")]) == (slots if words else 0)
    probe.end()
    server.connect().end()
    server.stop()


def test_a_single_slot_runs_on_the_main_thread(site, start):
    server = start("setup", "teardown", slots=1)
    silent = server.connect()
    assert [server.page(), server.page()] == ["1 main", "1 main"]
    assert server.connect().send("broadcast=1", b"H").ask() == "0"

    gate = site.write("call-gate", "")
    busy = server.hit().send("wait")
    server.expect("wait 1")
    server.connect().end()  # A probe.
    assert server.connect().send("broadcast=2", b"H").ask() == "0"
    silent.send("slot=w1/1", b"H").send("thread")
    gate.unlink()
    assert busy.reply() == "1 main"
    busy.end()
    assert silent.reply() == "1 main"
    assert server.stop() == ["setup 1", "close 1", "close 1", "wait 1", "close 1", "close 1", "teardown 1", "exit 1"]


def test_each_slot_has_its_own_thread(site, start):
    gate = site.write("setup-gate", "")
    server = start("setup", "teardown", slots=3)
    first = server.hit().send("wait")
    server.expect("setup 3")
    assert not any(event.startswith("wait") for event in server.events())
    gate.unlink()
    hits = [first, server.hit().send("thread"), server.hit().send("thread")]
    assert sorted(hit.reply() for hit in hits) == ["1", "2", "3"]
    for hit in hits:
        hit.end()
    with ThreadPoolExecutor(5) as pool:
        assert set(pool.map(server.page, ["thread"] * 200)) <= {"1", "2", "3"}
    events = server.stop()
    assert sorted(event for event in events if event.startswith("teardown")) == ["teardown 1", "teardown 2", "teardown 3"]
    assert events[-1] == "exit 0"


def test_threads_start_as_needed_if_the_number_of_slots_is_unknown(start):
    server = start("setup")
    assert {server.page() for _ in range(20)} == {"1"}
    first = server.hit()
    assert [first.ask(), server.page(), server.page()] == ["1", "2", "2"]
    server.stop()


def test_teardown_runs_without_a_setup(start):
    server = start("teardown", slots=1)
    assert server.page() == "0 main"
    assert server.stop() == ["close 0", "teardown 0", "exit 0"]


def test_a_failed_setup_ends_the_process(site, start):
    server = start("setup", "teardown", "fail", slots=2)
    assert server.process.wait(PATIENCE) == 1
    assert sorted(server.events()) == ["exit 0", "setup 1", "setup 2", "teardown 1"]
    assert "the function `setup` has failed with 7" in site.log(server.name)


@pytest.mark.parametrize("is_patient", [True, False])
@pytest.mark.parametrize("words", [[], ["setup", "teardown"]], ids=["without-setup", "with-setup"])
def test_a_shutdown_waits_for_calls_until_a_second_sigterm(site, start, words, is_patient):
    server = start(*words, slots=2)
    gate = site.write("call-gate", "")
    silent, idle, busy = server.connect(), server.hit(), server.hit()
    idle.ask()
    busy.send("wait")
    eventually("the call runs", lambda: "<wait" in site.log(server.name))
    server.process.terminate()
    assert [idle.socket.recv(1), silent.socket.recv(1)] == [b"", b""]
    if is_patient:
        gate.unlink()
        busy.reply()
    else:
        server.process.terminate()
    assert server.process.wait(PATIENCE) == (0 if is_patient else -signal.SIGTERM)
    assert ("exit 0" in server.events()) == is_patient
    assert site.log(server.name).count("<close") == (2 if is_patient else 1)


@pytest.mark.parametrize("word", ["handle", "ignore"])
def test_an_application_keeps_its_own_handling_of_sigterm(start, word):
    server = start(word)
    assert [server.page("stop"), server.page()] == ["0", "0"]


@pytest.mark.parametrize(
    ("words", "warnings"),
    [("teardown handle", 1), ("teardown ignore", 1), ("setup teardown late", 1), ("setup teardown", 0), ("setup handle", 0)],
)
def test_a_server_warns_once_if_sigterm_would_skip_its_teardown(site, start, words, warnings):
    server = start(*words.split(), slots=3)
    server.page()
    assert site.log(server.name).count("`teardown` may never run") == warnings


def test_sigterm_ends_a_forked_child_but_not_its_server(start):
    server = start()
    assert [server.page("fork"), server.page()] == [str(int(signal.SIGTERM)), "0"]
    server.stop()
