"""In a trial, only a method that returns is a success, in C and Python and on every route to the server."""

from __future__ import annotations

import json
import socket
import struct
import sys
from collections.abc import Iterator

import pytest
from support import PATIENCE, ROOT, Site, eventually

from ..debugging.documents import all_of
from .native import WAIT, call, install, ping, program, reload

pytestmark = pytest.mark.needs("cc")

SOURCE = """
import os, time, zhit
class Shop:
    def release(self): return {release}
    def fail(self): raise KeyError("no such price")
    def words(self, page): return os._exit(9) if page == -1 else {release}
    def linger(self):
        open("lingering", "w").close()
        while not zhit.cancelled(): time.sleep(0.001)
    def close(self): pass
"""
OPEN, LIST, CLOSE = {"do": "open"}, {"do": "list"}, {"do": "close"}
RETURNS, RAISES, UNKNOWN, UNREADABLE = {"method": "release"}, {"method": "fail"}, {"method": "missing"}, "no call"


def connect(address: str) -> socket.socket:
    connection = socket.socket(socket.AF_UNIX)
    connection.settimeout(PATIENCE)
    connection.connect(address)
    return connection


def send(connection: socket.socket, request: object) -> None:
    line = request if isinstance(request, bytes) else json.dumps(request).encode() + b"\n"
    connection.sendall(struct.pack(">cI", b"E", len(line)) + line)


def ask(connection: socket.socket, request: object) -> bytes:
    send(connection, request)
    return reply_from(connection)


def reply_from(connection: socket.socket) -> bytes:
    """Returns the payloads of all frames up to the end of the reply."""
    kind, payloads = b"", b""
    with connection.makefile("rb") as replies:
        while kind not in (b"E", b"F", b"X"):
            kind, length = struct.unpack(">cI", replies.read(5))
            payloads += replies.read(length)
    return payloads


class Shop:
    """A pool whose grace period by default never ends, so that a reload gives the new release one Hit that counts."""

    def __init__(self, site: Site, language: str, route: str, grace: str = "1h") -> None:
        self.site, self.language, self.release = site, language, 0
        flags = ["--pool", "p", "--slots", "2", "--grace", grace, *(["--record", "records"] if route == "recorded" else [])]
        command = ["./server"] if language == "c" else [sys.executable, "-m", "zhit.host", "shop:Shop"]
        site.env["PYTHONPATH"] = str(ROOT / "python")
        self.install()
        if route == "frames":
            # Without the shared memory, a server sends its reports in frames.
            command = ["env", "-u", "ZHIT_LEND", *command]
        site.worker(*flags, "--server", "--", *command)
        self.address = site.listener("--pool", "p", *WAIT)

    def install(self) -> None:
        self.release = self.release % 2 + 1
        if self.language == "c":
            install(program(self.release), self.site.folder / "server")
        else:
            self.site.write("shop.py", SOURCE.format(release=self.release))

    def begin_trial(self) -> None:
        self.install()
        assert "on trial" in reload(self.site)

    def hit(self, *requests: object) -> None:
        """Sends the requests in one Hit, and waits until the worker has ended it."""
        with connect(self.address) as connection:
            for request in requests:
                ask(connection, request)
        eventually("the Hit has ended", lambda: not self.is_busy())

    def is_busy(self) -> bool:
        host = json.loads(self.site.run("zhit", "ping", "--json", code=None).splitlines()[0])
        return bool(host["slots"]["busy"])

    def passes(self) -> None:
        eventually("the trial ends", lambda: "trial" not in ping(self.site) and "served none" not in ping(self.site))
        assert [call(self.site, "release") for _ in range(2)] == [str(self.release)] * 2


@pytest.fixture(scope="module", params=["c lent", "c recorded", "c frames", "python memory", "python frames"])
def shop(request: pytest.FixtureRequest) -> Iterator[Shop]:
    with Site() as site:
        yield Shop(site, *request.param.split())


@pytest.mark.parametrize(
    ("request_", "error"),
    [
        (RAISES, "KeyError in fail"),
        (UNKNOWN, "AttributeError in a request that reached no method"),
        (UNREADABLE, "ValueError in a request that reached no method"),
    ],
    ids=["raises", "unknown", "unreadable"],
)
@pytest.mark.parametrize("is_all", [False, True], ids=["one by one", "all"])
def test_an_error_fails_the_hit_despite_earlier_methods_and_a_later_close(shop, request_, error, is_all):
    shop.begin_trial()
    calls = OPEN, *[RETURNS] * 4, request_
    shop.hit(*([all_of(*calls)] if is_all else [*calls, CLOSE]))
    text = eventually("ping reports the failure", lambda: (text := ping(shop.site)) and "failed 1 Hit" in text and text)
    assert f"the last error was {error}" in " ".join(text.split())


def test_a_hit_without_a_method_is_skipped_and_a_method_after_an_error_passes(shop):
    shop.begin_trial()
    shop.hit(OPEN, *[LIST] * 6, CLOSE)
    text = ping(shop.site)
    assert "on trial" in text
    assert "failed" not in text
    shop.hit(OPEN, RAISES, RETURNS, CLOSE)
    shop.passes()


@pytest.mark.parametrize("calls", [[RETURNS], [*[RETURNS] * 5, RAISES]], ids=["one method", "five before an error"])
def test_all_is_skipped_without_a_method_and_passes_like_its_calls(shop, calls):
    shop.begin_trial()
    shop.hit(all_of(OPEN))
    text = ping(shop.site)
    assert "on trial" in text
    assert "failed" not in text
    shop.hit(all_of(OPEN, *calls))
    shop.passes()


def test_a_last_call_of_all_that_returns_after_its_cancellation_is_no_success(site):
    shop = Shop(site, "python", "memory")
    shop.begin_trial()
    with connect(shop.address) as connection:
        send(connection, all_of(OPEN, *[RETURNS] * 4, {"method": "linger"}))  # A fifth success would pass the trial.
        eventually("the last call runs", (site.folder / "lingering").exists)
        connection.sendall(struct.pack(">cIQ", b"C", 8, 1))
        assert b"cancel" in reply_from(connection)
    eventually("ping reports the failure", lambda: "failed 1 Hit" in ping(site))


@pytest.mark.parametrize(
    ("route", "is_all", "page"),
    [("c lent", False, -1), ("c lent", True, -2), ("c frames", True, -1), ("python memory", True, -1), ("python frames", False, -1)],
)
def test_a_method_that_crashed_or_hung_must_return_before_the_trial_passes(site, route, is_all, page):
    shop = Shop(site, *route.split(), grace="300ms")

    def hit_with_words(page: int) -> None:
        calls = RETURNS, {"method": "words", "args": [page]}, RETURNS
        shop.hit(*([all_of(*calls)] if is_all else calls[:2]))

    shop.begin_trial()
    if page == -2:
        with connect(shop.address) as connection:
            connection.sendall(struct.pack(">cI", b"H", 13) + b"timeout=100ms")
            ask(connection, all_of(RETURNS, {"method": "words", "args": [page]}))
            eventually("the hang is reported", lambda: "lost 1 Hit" in ping(site))
    else:
        hit_with_words(page)
    for _ in range(2):
        eventually("the new release serves another method", lambda: call(site, "release") == "2")
    text = " ".join(site.run("zhit", "ping", code=3).split())
    assert "words crashed or hung, and must return before the trial passes; to test it, run zhit" in text
    assert "--pool p --call words ARGUMENTS" in text
    eventually("the trial ends", lambda: hit_with_words(1) or "trial" not in ping(site))
    shop.passes()


def test_a_generator_that_crashed_is_tested_by_calling_its_method(site):
    site.env["PYTHONPATH"] = str(ROOT / "python")
    site.write("rows.py", "import os\nclass Rows:\n    def rows(self, code=0):\n        yield code and os._exit(code)\n")
    site.worker("--pool", "p", "--slots", "1", "--stop-first", "--server", "--", sys.executable, "-m", "zhit.host", "rows:Rows")
    reload(site)
    site.run("zhit", "client", "--pool", "p", *WAIT, "--call", "rows", "code:=1", code=None)
    eventually("ping names the generator", lambda: "next(rows) crashed or hung" in ping(site))
    assert "--call METHOD ARGUMENTS" in ping(site)
    call(site, "rows")
    eventually("the trial ends", lambda: "trial" not in ping(site))


def test_calls_that_are_killed_after_a_cancel_do_not_refuse_a_release(site):
    install(program(1), site.folder / "server")
    site.worker("--pool", "p", "--processes", "1", "--grace", "300ms", "--crashes", "crashes", "--server", "--", "./server")
    address = site.listener("--pool", "p", *WAIT)
    install(program(2, "-DTHROWS=1"), site.folder / "server")
    reload(site)

    def abandon_call_of_new_server() -> bool:
        with connect(address) as connection:
            if b"KeyError" not in ask(connection, RETURNS):
                return False
            before = site.log("worker").count("hanging")
            send(connection, {"method": "hang"})
            return eventually("the call runs", lambda: site.log("worker").count("hanging") > before)

    for _ in range(3):
        eventually("the new server gets a Hit", abandon_call_of_new_server)
    eventually("all three are killed", lambda: site.log("worker").count("killing it") == 3)
    assert "has failed 3 Hits and served none, so it gets one Hit every" in " ".join(ping(site).split())
