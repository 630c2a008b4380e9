"""Shared by the tests of several languages: a page without a library, a mock of the listener, and the check of a command line."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import struct
import threading
from pathlib import Path

from support import PATIENCE, ROOT, Site, Word, equal

# The first byte of a request selects what this server does.
SERVER = ROOT / "tests/support/site/server.c"


def frame(kind: bytes, payload: bytes) -> bytes:
    return struct.pack(">cI", kind, len(payload)) + payload


class Page:
    """A Hit at a Unix socket, without a library."""

    def __init__(self, path: str) -> None:
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.settimeout(PATIENCE)
        self.socket.connect(path)
        self.file = self.socket.makefile("rb")

    def send(self, payload: bytes, kind: bytes = b"E") -> None:
        self.socket.sendall(frame(kind, payload))

    def reply(self) -> tuple[bytes, bytes]:
        """Returns the type of the last frame, and all payloads. The type is empty at the end of the stream."""
        kind, reply = b"D", b""
        while kind == b"D":
            kind = self.file.read(1)
            reply += self.file.read(int.from_bytes(self.file.read(4), "big"))
        return kind, reply

    def ask(self, request: bytes) -> bytes:
        self.send(request)
        kind, reply = self.reply()
        assert kind == b"E", (kind, reply)
        return reply

    def close(self) -> None:
        self.file.close()
        self.socket.close()


def compile_c(site: Site, source: Path, *flags: str, compiler: str = "cc") -> Path:
    """Compiles a program into the folder of the site, and returns its path."""
    language = "c++" if compiler.endswith("++") else "c"
    site.run(compiler, "-O1", "-pthread", "-o", source.stem, "-x", language, source, "-x", "none", *flags, seconds=3 * PATIENCE)
    return site.folder / source.stem


def stop(site: Site) -> None:
    """Ends the listeners and workers. They must exit with 0."""
    for process in reversed(site.processes):
        if process.args[:2] == ("zhit", "worker") or "--listen" in process.args:
            process.terminate()
            equal(process.wait(PATIENCE), 0)


def command_reports_each_outcome(site: Site, *command: Word) -> str:
    """Checks a client that takes an address and requests as its arguments. Returns the address of a listener for SERVER."""

    def reports(outcome: str, reason: str, *words: str) -> None:
        before = len(site.log("run"))
        output = site.run(*command, *words, code=None) + site.log("run")[before:]
        assert outcome in output.lower() and reason in output, output

    site.worker("--slots", "1", "--grace", "1s", "--server", "--", compile_c(site, SERVER, "-O0"))
    address = site.listener("--wait", "30s")
    first, second, large = site.run(*command, address, "t", "t", "b3000000").splitlines()
    thread = first.removesuffix(" request 1")
    equal([first, second, len(large)], [f"{thread} request 1", f"{thread} request 2", 3_000_000])
    reports("failed", "as you asked", address, "t", "f")
    reports("lost", "the server", address, "t", "x")
    impatient = site.listener("--wait", "100ms", address="impatient.sock")
    with contextlib.closing(Page(address)) as other:
        other.ask(b"t")  # This Hit takes the only slot.
        reports("busy", "slot", impatient, "t")
    return address


def passes_with_mock(site: Site, *command: Word) -> None:
    """Runs a page with the address of a mock of the listener. The page must print only `done`.

    The mock answers each request with the same bytes, except for these:

    - `options`: the options of the Hit, without empty lines at their start.
    - `cut N`: the first N of the 14 bytes of a reply in two frames. Then the connection ends.
    - `signal PID`: sends SIGUSR1, and then a reply whose bytes look like a frame.
    - `invalid`: a frame with an invalid length, and then a reply."""
    listener = socket.create_server(("127.0.0.1", 0))

    def accept() -> None:
        while True:
            threading.Thread(target=_answer, args=[listener.accept()[0]], daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
    before = site.log("run") if (site.folder / "run.log").exists() else ""
    equal(site.run(*command, f"tcp://127.0.0.1:{listener.getsockname()[1]}"), "done\n")
    equal(site.log("run"), before)


def _answer(connection: socket.socket) -> None:
    options = request = b""
    with contextlib.suppress(OSError), connection, connection.makefile("rb") as file:
        while len(head := file.read(5)) == 5:
            kind, payload = head[:1], file.read(int.from_bytes(head[1:], "big"))
            if kind == b"H":
                options += payload
                continue
            request += payload
            if kind != b"E":
                continue
            word, _, number = request.partition(b" ")
            if word == b"cut":
                connection.sendall((frame(b"D", b"ab") + frame(b"E", b"cd"))[: int(number)])
                return
            if word == b"signal":
                os.kill(int(number), signal.SIGUSR1)
            if word == b"invalid":
                connection.sendall(b"D\xff\xff\xff\xff")
            replies = {b"options": options.lstrip(), b"signal": frame(b"E", b"late"), b"invalid": b"late"}
            connection.sendall(frame(b"E", replies.get(word, request)))
            request = b""
