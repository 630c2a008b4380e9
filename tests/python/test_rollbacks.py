"""A transaction rolls back if its caller has given up on its job, or on the last call of its block."""

import asyncio
import contextlib
import importlib
import io
import itertools
import os
import signal
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import zhit
from pools import status
from support import PATIENCE, Site, eventually, limits

BANK = """
import os, pathlib, time, zhit

class Bank:
    def __enter__(self):
        pass
    def __exit__(self, kind, *_):
        (self.folder / ("rolled-back" if kind else "committed")).touch()

    def __str__(self):
        return "bank"

    def book(self, folder, stream=None):
        self.folder = pathlib.Path(folder)
        return stream and stream.read()

    def outlast(self, folder, stream=None):
        self.book(folder, stream)
        (self.folder / "pid").write_text(str(os.getpid()))
        zhit.progress(0, 1)
        while not zhit.cancelled():
            time.sleep(0.01)

    def export(self, folder):
        yield b"first"
        self.outlast(folder)

    def skim(self, folder, stream):
        self.book(folder)
        (self.folder / "pid").write_text(str(os.getpid()))
        while not (self.folder / "go").exists():
            time.sleep(0.01)

    def overlook(self, folder):
        self.book(folder)
        (self.folder / "began").touch()
        while not (self.folder / "go").exists():
            time.sleep(0.01)
"""

ROLLBACK = "__exit__ gets an exception"
JOBS: dict[str, Callable[[Any, str], object]] = {
    "call": lambda pool, folder: pool.call("outlast", folder),
    "call_async": lambda pool, folder: asyncio.run(pool.call_async("outlast", folder)),
    "submit": lambda pool, folder: pool.submit("outlast", folder).result(),
    "map": lambda pool, folder: list(pool.map("outlast", [folder])),
    "chunk": lambda pool, folder: list(pool.map("outlast", [folder] * 3, chunksize=3)),
    "upload": lambda pool, folder: pool.call("outlast", folder, zhit.Stream(io.BytesIO(b"rows"))),
    "download": lambda pool, folder: pool.call("export", folder, zhit.Into(io.BytesIO())),
}


@pytest.fixture(scope="module")
def bank(shared_here: Site, mode: str) -> Iterator[Any]:
    shared_here.write("bank.py", BANK)
    importlib.invalidate_caches()
    with zhit.Pool("bank:Bank", wait=PATIENCE, in_process=mode == "in_process") as pool:
        yield pool


def outcomes(folder: Path) -> set[str]:
    return {path.name for path in folder.iterdir()} & {"committed", "rolled-back"}


def server_of(folder: Path) -> str:
    return (folder / "pid").read_text() if (folder / "pid").exists() else ""


def check_uncommitted(folder: Path) -> None:
    """On a slow machine, zhit may kill the server before `__exit__` runs."""
    eventually("the job has ended", lambda: outcomes(folder) or not status(int(server_of(folder))))
    assert "committed" not in outcomes(folder)


@pytest.mark.modes("program", "children")
@pytest.mark.parametrize("job", JOBS)
def test_a_job_that_timed_out_rolls_back(bank: Any, tmp_path: Path, job: str) -> None:
    for seconds in limits(0.2):
        with contextlib.suppress(zhit.Lost), pytest.raises(zhit.Timeout):  # An upload is lost if its deadline passes before its end.
            JOBS[job](bank.options(timeout=seconds), str(tmp_path))
        if server_of(tmp_path):
            break
    check_uncommitted(tmp_path)


@pytest.mark.modes("program", "children")
@pytest.mark.parametrize("size", [200_000, 5_000_000])  # The first request fits into the sockets, and the second is cut off.
def test_a_job_that_timed_out_rolls_back_although_its_stream_is_unread(bank: Any, tmp_path: Path, size: int) -> None:
    for seconds in limits(0.2):
        with pytest.raises((zhit.Timeout, zhit.Lost)):
            bank.options(timeout=seconds).call("skim", str(tmp_path), zhit.Stream(bytes(size)))
        if server_of(tmp_path):
            break
    (tmp_path / "go").touch()
    check_uncommitted(tmp_path)


@pytest.mark.modes("program", "children")
def test_a_job_that_leaves_its_stream_unread_commits(bank: Any, tmp_path: Path) -> None:
    (tmp_path / "go").touch()
    for source in b"rows", bytes(200_000), bytes(5_000_000), itertools.repeat(bytes(100_000)):
        bank.call("skim", str(tmp_path), zhit.Stream(source))
        assert outcomes(tmp_path) == {"committed"}
        (tmp_path / "committed").unlink()


@pytest.mark.modes("program", "in_process", "children")
def test_a_stopped_job_rolls_back(bank: Any, tmp_path: Path) -> None:
    future = bank.submit("outlast", str(tmp_path))
    eventually("the job runs", lambda: server_of(tmp_path))
    assert bank.stop_job(future)
    assert future.exception(PATIENCE).code == 125
    check_uncommitted(tmp_path)


@pytest.mark.modes("in_process")
def test_a_stopped_job_rolls_back_even_if_it_never_asks(bank: Any, tmp_path: Path) -> None:
    future = bank.submit("overlook", str(tmp_path))
    eventually("the job runs", (tmp_path / "began").exists)
    with pytest.raises(RuntimeError, match="no server to kill"):
        bank.stop_job(future)
    (tmp_path / "go").touch()
    assert future.exception(PATIENCE).code == 125
    assert outcomes(tmp_path) == {"rolled-back"}


@pytest.mark.modes("program", "in_process", "children")
def test_a_job_that_finished_commits(bank: Any, tmp_path: Path) -> None:
    for name, more in ("plain", []), ("upload", [zhit.Stream(io.BytesIO(b"rows"))]):
        (folder := tmp_path / name).mkdir()
        bank.call("book", str(folder), *more)
        assert outcomes(folder) == {"committed"}


def test_logging_a_proxy_does_not_commit_after_a_cancelled_call(bank: Any, tmp_path: Path) -> None:
    page = bank.options(progress=lambda *_: page.cancel()).open()
    with pytest.raises(zhit.Lost, match=ROLLBACK), page as instance:
        with pytest.raises(zhit.Failed, match="cancelled"):
            instance.outlast(str(tmp_path))
        assert str(instance) == "bank"
    assert outcomes(tmp_path) == {"rolled-back"}


def test_logging_a_proxy_does_not_hide_the_loss_of_its_transaction(bank: Any, tmp_path: Path) -> None:
    (tmp_path / "go").touch()
    texts = []
    with pytest.raises(zhit.Lost), bank.open() as instance:
        instance.skim(str(tmp_path), None)
        os.kill(server := int(server_of(tmp_path)), signal.SIGKILL)
        eventually("the server has died", lambda: not status(server))
        texts.append(str(instance))
    assert texts == [repr(instance)]


def cancel_in_block(bank: Any, folder: str, calls_again: bool) -> None:
    page = bank.options(progress=lambda *_: page.cancel()).open()
    with page as instance:
        with pytest.raises(zhit.Failed, match="cancelled"):
            instance.outlast(folder)
        if calls_again:
            instance.book(folder)


def cancel_in_async_block(bank: Any, folder: str, calls_again: bool) -> None:
    async def run() -> None:
        page = bank.options(progress=lambda *_: page.cancel()).open()
        async with page as instance:
            with pytest.raises(zhit.Failed, match="cancelled"):
                await instance.outlast(folder)
            if calls_again:
                await instance.book(folder)

    asyncio.run(run())


@pytest.mark.modes("program", "in_process", "children")
@pytest.mark.parametrize("block", [cancel_in_block, cancel_in_async_block])
def test_a_block_whose_last_call_was_cancelled_rolls_back_and_raises(bank: Any, tmp_path: Path, block: Any) -> None:
    with pytest.raises(zhit.Lost, match=ROLLBACK):
        block(bank, str(tmp_path), calls_again=False)
    assert outcomes(tmp_path) == {"rolled-back"}


@pytest.mark.modes("program", "in_process", "children")
@pytest.mark.parametrize("block", [cancel_in_block, cancel_in_async_block])
def test_a_block_commits_after_another_call(bank: Any, tmp_path: Path, block: Any) -> None:
    block(bank, str(tmp_path), calls_again=True)
    assert outcomes(tmp_path) == {"committed"}
