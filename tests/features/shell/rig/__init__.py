"""Starts the same library in C, C++ or Python, and runs `zhit client` against it."""

from __future__ import annotations

import contextlib
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import fixtures
from support import PATIENCE, ROOT, Site, Word

HERE = Path(__file__).parent
PYTHON_PATH = {"PYTHONPATH": f"{ROOT / 'python'}:{HERE}"}


class Client:
    """`zhit client` with the flags that select a pool or a Hit."""

    def __init__(self, site: Site, *flags: str) -> None:
        self.site = site
        self.command = ("zhit", "client", *flags)

    def run(self, *words: str, stdin: bytes = b"", code: int = 0) -> tuple[bytes, str]:
        """Checks the exit code, and returns stdout and stderr."""
        process = self.site.start(*self.command, *words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        output, errors = process.communicate(stdin, PATIENCE)
        assert process.returncode == code, f"{process.args!r} exited with {process.returncode}, not {code}: {errors.decode()}"
        return output, errors.decode()

    def call(self, *words: str, stdin: bytes = b"") -> bytes:
        return self.run("--call", *words, stdin=stdin)[0]

    def fails(self, *words: str, code: int = 1, says: tuple[str, ...] = ()) -> None:
        output, errors = self.run(*words, code=code)
        assert not output and all(part in errors for part in says), (words, says, output, errors)

    @contextlib.contextmanager
    def shared_hit(self) -> Iterator[Client]:
        key = self.run("--open")[0].decode().strip()
        yield Client(self.site, "--hit", key)
        Client(self.site).run("--close", key)


def host(name: str) -> list[Word]:
    """Returns the command that serves a class of library.py. It needs `PYTHON_PATH`."""
    return [sys.executable, "-m", "zhit.host", f"library:{name}"]


def serve(site: Site, language: str, name: str = "Library") -> Client:
    """Starts a pool with one slot, named after the language."""
    command = host(name) if language == "python" else [fixtures.c(HERE / f"library.{language}", *fixtures.WARNINGS)]
    site.worker("--pool", language, "--slots", "1", "--server", "--", *command, env=PYTHON_PATH)
    return Client(site, "--pool", language)
