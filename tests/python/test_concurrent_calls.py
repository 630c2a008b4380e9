"""A block that shares its instance with other threads or tasks commits only if their calls finish."""

import asyncio
import contextlib
import importlib
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import zhit
from support import PATIENCE, Site, eventually, limits

TELLER = """
import os, pathlib, time, zhit

class Teller:
    def __init__(self, folder):
        self.folder, self.rows = pathlib.Path(folder), []
    def __enter__(self):
        pass
    def __exit__(self, kind, *_):
        (self.folder / ("rolled-back" if kind else "committed")).write_text(" ".join(self.rows))

    def book(self, row, stream=None):
        self.rows.append(row)

    def hold(self, row):
        self.book(row)
        (self.folder / "began").touch()
        while not (self.folder / "go").exists() and not zhit.cancelled():
            if (self.folder / "crash").exists():
                os._exit(1)
            time.sleep(0.01)
"""

ROLLBACK = "__exit__ gets an exception"
Action = Callable[[Any], object]


@pytest.fixture(scope="module")
def tellers(shared_here: Site) -> Iterator[Any]:
    shared_here.write("teller.py", TELLER)
    importlib.invalidate_caches()
    with zhit.Pool("teller:Teller", wait=PATIENCE) as pool:
        yield pool


def committed(folder: Path) -> object:
    return (folder / "committed").exists() and (folder / "committed").read_text()


def is_in(thread: int, function: str) -> bool:
    frame: Any = sys._current_frames()[thread]
    while frame and frame.f_code.co_name != function:
        frame = frame.f_back
    return bool(frame)


async def until_began(folder: Path) -> None:
    await asyncio.to_thread(eventually, "the call runs", (folder / "began").exists)


def leave_thread(pool: Any, folder: Path, meanwhile: Action) -> None:
    """Ends a block during another thread's call, and passes its page to `meanwhile` while it closes."""

    def act(owner: int) -> None:
        eventually("the block ends", lambda: has_ended.is_set() or is_in(owner, "close"))
        meanwhile(page)

    page, has_ended = pool.open(str(folder)), threading.Event()
    with ThreadPoolExecutor() as threads:
        try:
            with page as teller:
                call = threads.submit(teller.hold, "debit")
                eventually("the call runs", lambda: (folder / "began").exists() or call.done())
                threads.submit(act, threading.get_ident())
        finally:
            has_ended.set()


def leave_task(pool: Any, folder: Path, meanwhile: Action) -> None:
    async def run() -> None:
        async with (page := pool.open(str(folder))) as teller:
            call = asyncio.ensure_future(teller.hold("debit"))
            call.add_done_callback(lambda _: call.cancelled() or call.exception())
            await asyncio.to_thread(eventually, "the call runs", lambda: (folder / "began").exists() or call.done())
            asyncio.get_running_loop().call_soon(meanwhile, page)

    asyncio.run(run())


@pytest.mark.modes("program", "children")
@pytest.mark.parametrize("leave", [leave_thread, leave_task])
class TestACallThatOutlastsTheBlock:
    def test_commits_if_it_finishes(self, tellers: Any, tmp_path: Path, leave: Any) -> None:
        leave(tellers, tmp_path, lambda _: (tmp_path / "go").touch())
        assert committed(tmp_path) == "debit"

    def test_rolls_back_if_it_is_cancelled(self, tellers: Any, tmp_path: Path, leave: Any) -> None:
        with pytest.raises(zhit.Lost, match=ROLLBACK):
            leave(tellers, tmp_path, lambda page: page.cancel())
        assert (tmp_path / "rolled-back").read_text() == "debit"

    def test_rolls_back_if_it_times_out(self, tellers: Any, tmp_path: Path, leave: Any) -> None:
        for seconds in limits(0.5):
            with contextlib.suppress(zhit.Timeout), pytest.raises(zhit.Lost, match=ROLLBACK):  # Opening may time out, too.
                leave(tellers.options(timeout=seconds), tmp_path, lambda _: None)
            if (tmp_path / "began").exists():
                break
        assert not committed(tmp_path)


@pytest.mark.modes("program", "children")
def test_a_crash_after_the_end_of_the_block_raises(tellers: Any, tmp_path: Path) -> None:
    with pytest.raises(zhit.Lost, match=ROLLBACK):
        leave_task(tellers, tmp_path, lambda _: (tmp_path / "crash").touch())


@pytest.mark.modes("program", "children")
def test_a_task_that_keeps_calling_cannot_delay_the_commit(tellers: Any, tmp_path: Path) -> None:
    async def keep_calling(teller: Any) -> None:
        await teller.hold("debit")
        with pytest.raises(zhit.Lost, match="the Hit has ended"):
            await teller.book("late")

    async def run() -> None:
        async with tellers.open(str(tmp_path)) as teller:
            task = asyncio.ensure_future(keep_calling(teller))
            await until_began(tmp_path)
            asyncio.get_running_loop().call_soon((tmp_path / "go").touch)
        await task

    asyncio.run(run())
    assert committed(tmp_path) == "debit"


def cancel_waiting_task(pool: Any, folder: Path, calls_again: bool) -> None:
    async def run() -> None:
        async with pool.open(str(folder)) as teller:
            debit = asyncio.ensure_future(teller.hold("debit"))
            await until_began(folder)
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(teller.book("credit"), 0.01)
            (folder / "go").touch()
            await debit
            if calls_again:
                await teller.book("again")

    asyncio.run(run())


def interrupt_waiting_thread(pool: Any, folder: Path, calls_again: bool) -> None:
    def interrupt(*_: object) -> None:
        if not was_interrupted.is_set():
            was_interrupted.set()
            raise InterruptedError

    def send_signals(owner: int) -> None:
        eventually("the call waits for its turn", lambda: is_in(owner, "_call"))
        eventually("the signal arrives", lambda: signal.pthread_kill(owner, signal.SIGUSR1) or was_interrupted.is_set())

    was_interrupted, before = threading.Event(), signal.signal(signal.SIGUSR1, interrupt)
    try:
        with ThreadPoolExecutor() as threads, pool.open(str(folder)) as teller:
            book, debit = teller.book, threads.submit(teller.hold, "debit")
            eventually("the call runs", (folder / "began").exists)
            threads.submit(send_signals, threading.get_ident())
            with pytest.raises(InterruptedError):
                book("credit")
            (folder / "go").touch()
            debit.result(PATIENCE)
            if calls_again:
                book("again")
    finally:
        signal.signal(signal.SIGUSR1, before)


@pytest.mark.parametrize("block", [cancel_waiting_task, interrupt_waiting_thread])
class TestACallThatIsCancelledBeforeItsTurn:
    def test_rolls_back_although_an_earlier_call_finishes(self, tellers: Any, tmp_path: Path, block: Any) -> None:
        with pytest.raises(zhit.Lost, match=ROLLBACK):
            block(tellers, tmp_path, calls_again=False)
        assert (tmp_path / "rolled-back").read_text() == "debit"

    def test_commits_after_a_later_call(self, tellers: Any, tmp_path: Path, block: Any) -> None:
        block(tellers, tmp_path, calls_again=True)
        assert committed(tmp_path) == "debit again"


def test_a_call_that_is_cancelled_before_it_reads_its_stream_rolls_back(tellers: Any, tmp_path: Path) -> None:
    class Source:
        async def read(self, size: int) -> bytes:
            return b""

        async def tell(self) -> None:
            calls[0].cancel()
            await asyncio.Event().wait()

    async def run() -> None:
        async with tellers.open(str(tmp_path)) as teller:
            await teller.book("debit")
            calls.append(asyncio.ensure_future(teller.book("credit", zhit.Stream(Source()))))
            await asyncio.wait(calls)

    calls: list[asyncio.Future[None]] = []
    with pytest.raises(zhit.Lost, match=ROLLBACK):
        asyncio.run(run())
    assert (tmp_path / "rolled-back").read_text() == "debit"
