"""For tests of --preload: a server that loads some code, then evaluates each request as a Python expression."""

from __future__ import annotations

import ast
import itertools
import shutil
import signal
import socket
import struct
import sys
from pathlib import Path
from typing import Any

from support import LIBRARIES, PATIENCE, Site, Word, eventually

SOURCE = """
import os, signal, sys, server
TEMPLATE = os.getpid()
{code}
server.serve(lambda: None, lambda state, request: repr(eval(bytes(request))).encode())
"""
PREFIXES = ("--allow-read", sys.prefix, "--allow-read", sys.base_prefix)
SANDBOX = ("--sandbox", "--allow-read", "code", *PREFIXES)
_numbers = itertools.count()


class Lost(Exception):
    """The request has failed, or the Hit is over."""


class Hit:
    def __init__(self, address: Path) -> None:
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.settimeout(PATIENCE)
        self.socket.connect(str(address))

    def __call__(self, expression: str) -> Any:
        self.socket.sendall(struct.pack(">cI", b"E", len(expression)) + expression.encode())
        kind, payload = b"", b""
        while kind not in (b"E", b"F", b"X"):
            kind, length = struct.unpack(">cI", self._read(5))
            payload = self._read(length)
        if kind != b"E":
            raise Lost(payload.decode(errors="replace"))
        return ast.literal_eval(payload.decode())

    def _read(self, length: int) -> bytes:
        data = b""
        while len(data) < length and (piece := self.socket.recv(length - len(data))):
            data += piece
        return data


class Served:
    """A running `zhit serve`, whose server executes `code` at startup."""

    def __init__(self, site: Site, code: str, *flags: Word, wrapper: tuple[str, ...] = (), is_preloaded: bool = True) -> None:
        self.site, self.name = site, f"serve{next(_numbers)}"
        self.address, self.script = site.folder / f"{self.name}.sock", site.folder / f"code/{self.name}.py"
        self.edit(code)
        shutil.copy(LIBRARIES / "python/server.py", self.script.parent)
        words = ["--listen", self.address, "--wait", f"{PATIENCE}s", "--crashes", "crashes", *flags]
        if is_preloaded:
            words.append("--preload")
        self.process = site.start("zhit", "serve", *words, "--", *wrapper, sys.executable, self.script, log=self.name)

    def edit(self, code: str) -> None:
        self.site.write(f"code/{self.name}.py", SOURCE.format(code=code))

    def reload(self) -> None:
        """The first server answers before the others have started, but until then SIGHUP only repeats the startup, without a trial."""
        eventually("all servers have started", lambda: "ready on" in self.log())
        self.process.send_signal(signal.SIGHUP)

    def hit(self) -> Hit:
        def connect() -> Hit | None:
            assert self.process.poll() is None, self.log()
            try:
                return Hit(self.address)
            except (FileNotFoundError, ConnectionRefusedError):
                return None

        return eventually("the socket accepts pages", connect)

    def __call__(self, expression: str) -> Any:
        """Evaluates the expression in a new Hit."""
        hit = self.hit()
        with hit.socket:
            return hit(expression)

    def log(self) -> str:
        return self.site.log(self.name)

    def failure(self) -> str:
        """Waits for the startup to fail, and returns the log."""
        assert self.process.wait(PATIENCE) != 0
        return self.log()

    def stop(self) -> None:
        self.process.terminate()
        assert self.process.wait(PATIENCE) == 0


def runs(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] not in "ZX"
    except OSError:
        return False
