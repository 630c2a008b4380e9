"""What the callers and the service manager learn about a start. The tests play systemd."""

from __future__ import annotations

import os
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import zhit
from support import PATIENCE, ROOT, Site, Word, eventually, raises

from .library import server

pytestmark = pytest.mark.needs("cc")

REQUEST = b"E\0\0\0\1x"
ECHO = (b"D\0\0\0\1x", b"E\0\0\0\1x")  # The last part of a reply may be empty or not.
TYPO = "cluster: default\npools: {default: {handler: [cat], slot: 2}}\n"


@pytest.fixture
def held(site: Site) -> Iterator[socket.socket]:
    """The socket of a socket unit, which outlives the service."""
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(site.folder / "app.sock"))
        listener.listen(4096)
        yield listener


@pytest.fixture
def manager(site: Site) -> Iterator[socket.socket]:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notices:
        notices.bind(str(site.folder / "notify"))
        notices.settimeout(PATIENCE)
        site.env["NOTIFY_SOCKET"] = notices.getsockname()
        yield notices


def activate(site: Site, held: socket.socket, *words: Word) -> subprocess.Popen[bytes]:
    script = 'LISTEN_FDS=1 LISTEN_PID=$$ exec zhit "$@" 3<&0 </dev/null'
    return site.start("sh", "-c", script, "sh", *words, log="service", stdin=held)


def fail_for_long(site: Site, held: socket.socket) -> None:
    """Makes the next failed start look like one in a long series."""
    assert activate(site, held, "listen", "app.sock", "--no-such-flag").wait() == 2
    (marker,) = Path(site.env["ZHIT_RUNTIME_DIR"]).glob(".failed-start-*")
    marker.write_text("0 " + marker.read_text().split()[1])


def call(held: socket.socket, request: bytes = REQUEST) -> socket.socket:
    caller = socket.socket(socket.AF_UNIX)
    caller.settimeout(PATIENCE)
    caller.connect(held.getsockname())
    caller.sendall(request)
    return caller


def answer(caller: socket.socket) -> bytes:
    """Returns the first bytes from zhit, or none if it has just closed the connection."""
    with caller:
        try:
            return caller.recv(4096)
        except ConnectionResetError:
            return b""


def is_busy(frames: bytes) -> bool:
    return frames.startswith(b"B\0\0\0\5otherX") and frames[15:19] == b"\0\0\0\5"


@pytest.mark.parametrize(
    "command",
    [
        "serve --listen app.sock --layout typo.yaml -- cat",
        "serve --listen app.sock --no-such-flag -- cat",
        "serve --listen app.sock --per-request -- ./missing",
        "serve --listen app.sock --crashes /dev/null/crashes -- cat",
        "serve --listen app.sock -- false",
        "listen app.sock --layout typo.yaml",
        "listen app.sock -- ./missing",
        "listen app.sock --wait never",
    ],
)
def test_a_failed_start_tells_all_queued_callers_that_it_is_busy(site: Site, held: socket.socket, command: str) -> None:
    site.write("typo.yaml", TYPO)
    fail_for_long(site, held)
    callers = [call(held) for _ in range(100)]
    service = activate(site, held, *command.split())
    assert all(is_busy(answer(caller)) for caller in callers)
    assert service.wait() != 0


def test_a_library_reports_busy_even_if_it_sends_after_the_service_has_exited(site: Site, held: socket.socket) -> None:
    fail_for_long(site, held)
    with zhit.Hit(held.getsockname()) as hit:
        assert activate(site, held, "serve", "--listen", "app.sock", "--per-request", "--", "./missing").wait() == 2
        with raises(zhit.Busy, "cannot start"):
            hit.ask("x")


@pytest.mark.parametrize(
    ("flags", "request_"), [("app.sock --layout typo.yaml", b"HEAD / HTTP/1.0\r\n\r\n"), ("/dev/null/app.sock --framing raw", REQUEST)]
)
def test_callers_with_another_protocol_get_no_frame(site: Site, held: socket.socket, flags: str, request_: bytes) -> None:
    site.write("typo.yaml", TYPO)
    fail_for_long(site, held)
    callers = [call(held, request_), call(held, b"")]
    assert activate(site, held, "listen", *flags.split()).wait() != 0
    assert [answer(caller) for caller in callers] == [b"", b""]


def test_a_successor_that_cannot_start_leaves_the_socket_alone(site: Site, held: socket.socket) -> None:
    site.worker("--", "cat")
    fail_for_long(site, held)
    caller = call(held)
    site.write("typo.yaml", TYPO)
    # This is how a listener starts its successor.
    site.env["LISTEN_FDNAMES"] = "zhit-inherited"
    assert activate(site, held, "listen", "app.sock", "--layout", "typo.yaml").wait() == 2
    del site.env["LISTEN_FDNAMES"]
    activate(site, held, "listen", "app.sock")
    assert answer(caller).startswith(ECHO)


def test_callers_outlast_the_first_failed_start_after_a_good_one(site: Site, held: socket.socket, manager: socket.socket) -> None:
    fail_for_long(site, held)
    good = activate(site, held, "listen", "app.sock")
    assert manager.recv(99) == b"READY=1\n"
    good.terminate()
    good.wait()
    command = ("serve", "--listen", "app.sock", "--layout", "later.yaml", "--wait", "60s", "--per-request", "--", "cat")
    caller = call(held)
    assert activate(site, held, *command).wait() == 2
    site.write("later.yaml", "cluster: default\n")
    activate(site, held, *command)
    assert answer(caller).startswith(ECHO)


def test_callers_wait_for_an_ordinary_restart(site: Site, held: socket.socket, manager: socket.socket) -> None:
    command = ("serve", "--listen", "app.sock", "--wait", "60s", "--per-request", "--", "cat")
    first = activate(site, held, *command)
    assert manager.recv(99) == b"READY=1\n"
    first.terminate()
    assert first.wait() == 0
    caller = call(held)
    activate(site, held, *command)
    assert answer(caller).startswith(ECHO)


def packaged_worker(site: Site, *words: Word) -> subprocess.Popen[bytes]:
    unit = (ROOT / "packaging/systemd/zhit-worker@.service").read_text()
    command = unit.split("\nExecStart=")[1].splitlines()[0].replace("%i", "default")
    return site.start(*command.split(), *words, log="worker")


def requested_seconds(manager: socket.socket) -> float:
    """Receives the worker's request for a longer start."""
    name, _, microseconds = manager.recv(99).partition(b"=")
    assert name == b"EXTEND_TIMEOUT_USEC"
    return int(microseconds) / 1e6


def test_the_packaged_worker_is_ready_once_its_server_works(site: Site, manager: socket.socket) -> None:
    os.mkfifo(site.folder / "gate")
    # At this patience, zhit reports the server as stalled after a moment. That is no failed start.
    packaged_worker(site, "--patience", "100ms", "--interval", "50ms", "--server", "--", "sh", "-c", 'cat gate; exec "$0"', server())
    assert requested_seconds(manager) > 60
    eventually("the server has stalled", lambda: '"server":"failed"' in site.run("zhit", "ping", "--format", "json", code=None))
    manager.setblocking(False)
    with raises(BlockingIOError):
        manager.recv(99)
    manager.settimeout(PATIENCE)
    site.write("gate", "")
    assert manager.recv(99) == b"READY=1\n"


@pytest.mark.parametrize(
    "handler", ["--server -- false", "--server -- ./missing", "--server --preload -- false", "--connect ./nobody.sock", "-- cat"]
)
def test_the_packaged_worker_does_not_wait_for_a_server_that_will_not_come(site: Site, manager: socket.socket, handler: str) -> None:
    worker = packaged_worker(site, *handler.split())
    requested_seconds(manager)
    assert manager.recv(99) == b"READY=1\n"
    assert worker.poll() is None


def test_a_worker_waits_for_its_server_only_as_long_as_it_is_told(site: Site, manager: socket.socket) -> None:
    site.start("zhit", "worker", "--wait-for-server", "100ms", "--server", "--", "sleep", "1000", log="worker")
    requested_seconds(manager)
    assert manager.recv(99) == b"READY=1\n"


def test_a_worker_asks_systemd_for_the_whole_wait_and_no_endless_one(site: Site, manager: socket.socket) -> None:
    site.start("zhit", "worker", "--wait-for-server", "20min", "--server", "--", "sleep", "1000", log="worker")
    assert 1200 < requested_seconds(manager) < 1300


def test_a_long_wait_is_requested_in_parts_that_start_stop_daemon_can_parse(site: Site, manager: socket.socket) -> None:
    site.start("zhit", "worker", "--wait-for-server", "2h", "--server", "--", "sleep", "1000", log="worker")
    assert 1200 < requested_seconds(manager) < 2**31 / 1e6


def test_without_the_option_a_worker_is_ready_before_its_server(site: Site, manager: socket.socket) -> None:
    site.start("zhit", "worker", "--server", "--", "sleep", "1000", log="worker")
    assert manager.recv(99) == b"READY=1\n"
