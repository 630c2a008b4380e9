"""Another Hit's `Busy` or `Lost` reaches the caller, and neither repeats a job nor fails the jobs queued behind it."""

from __future__ import annotations

import importlib
import io
import logging
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import zhit
from support import PATIENCE, Site, equal

pytestmark = pytest.mark.modes("program", "children")

TILL = """
import logging, os, time, zhit

class Full(zhit.Busy):
    pass

class Till:
    def charge(self, name):
        with open("charges", "a") as file:
            print(name, file=file)
        zhit.progress(1, 2)
        logging.getLogger("till").warning("charged")
        if name == "full":
            raise Full("no slot became free")
        if name == "first":  # zhit drops the progress of a call that has already ended.
            self.wait_for("thrown")

    def wait_for(self, path):
        while not os.path.exists(path):
            time.sleep(0.01)

    def echo(self, stream):
        yield stream.read()
"""


def busy(cause: str) -> zhit.Busy:
    error = zhit.Busy("another pool has no slot")
    error._cause = cause
    return error


ERRORS = {"full": busy("full"), "starting": busy("starting"), "other": busy("other"), "lost": zhit.Lost("the server exited", 0, 0, 6)}
each_error = pytest.mark.parametrize("error", ERRORS.values(), ids=ERRORS)


class Thrower(logging.Handler):
    """A callback, file or log handler that raises only once, so that a wrong retry ends."""

    def __init__(self, error: Exception) -> None:
        super().__init__()
        self._errors = [error]

    def emit(self, *_: object) -> None:
        Path("thrown").touch()
        if self._errors:
            raise self._errors.pop()

    read = write = emit


@pytest.fixture(scope="module")
def pool(shared_here: Site) -> Iterator[zhit.Pool[Any]]:
    shared_here.write("till.py", TILL)
    with zhit.Pool("till:Till", processes=1, logging=True, wait=PATIENCE) as tills:
        yield tills


@pytest.fixture
def charges(pool: zhit.Pool[Any]) -> Path:
    Path("queued").unlink(missing_ok=True)
    Path("thrown").unlink(missing_ok=True)
    Path("charges").write_text("")
    return Path("charges")


@each_error
def test_an_error_of_a_progress_callback_fails_only_its_job(pool: zhit.Pool[Any], charges: Path, error: Exception) -> None:
    pool.submit("wait_for", "queued")
    first = pool.options(progress=Thrower(error).emit).submit("charge", "first")
    second = pool.submit("charge", "second")
    Path("queued").touch()
    equal((first.exception(), second.exception()), (error, None))
    equal(charges.read_text().split(), ["first", "second"])


@each_error
@pytest.mark.parametrize("names", [["job"], ["a", "chunk"]], ids=["job", "chunk"])
def test_an_error_of_a_log_handler_repeats_nothing(pool: zhit.Pool[Any], charges: Path, error: Exception, names: list[str]) -> None:
    logging.getLogger("till").addHandler(handler := Thrower(error))
    try:
        equal(list(pool.map("charge", names, chunksize=2, return_exceptions=True)), [error] * len(names))
    finally:
        logging.getLogger("till").removeHandler(handler)
    equal(charges.read_text().split(), names)


@each_error
def test_an_error_of_a_stream_reaches_the_caller(pool: zhit.Pool[Any], error: Exception) -> None:
    equal(pool.submit("echo", zhit.Stream(Thrower(error)), zhit.Into(io.BytesIO())).exception(), error)
    equal(pool.submit("echo", zhit.Stream(b"data"), zhit.Into(Thrower(error))).exception(), error)


def test_a_subclass_of_busy_from_the_method_fails_only_its_job(pool: zhit.Pool[Any], charges: Path) -> None:
    till = importlib.import_module("till")
    pool.submit("wait_for", "queued")
    first, second = pool.submit("charge", "full"), pool.submit("charge", "second")
    Path("queued").touch()
    equal((type(first.exception()), second.exception()), (till.Full, None))
    equal(charges.read_text().split(), ["full", "second"])
