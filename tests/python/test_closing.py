"""A `with` block that ends normally raises if its work was not kept, and waits for a C server's destructors."""

import asyncio
import contextlib
import os
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import fixtures
import pytest
import zhit
from support import Site, eventually, limits

ORDERS = """
import os, pathlib, time, zhit

class Plain:
    def store(self, stream):
        return len(stream.read())
    def crash(self):
        os._exit(1)
    def hang(self):
        zhit.progress(0, 1)
        while not zhit.cancelled():
            time.sleep(0.01)

class Orders(Plain):
    def __init__(self, outcome):
        self.outcome = pathlib.Path(outcome)
    def __enter__(self):
        return self
    def __exit__(self, kind, *_):
        self.outcome.with_name("rolled-back" if kind else "committed").touch()
"""

DOCUMENTS = """
#include "zhit.hpp"
#include <fstream>
struct Document {
    std::string path;
    ~Document() {
        if (path == "crash") abort();
        if (path.find("slow") != path.npos) usleep(200000);
        std::ofstream(path) << "saved";
    }
};
int main() {
    zhit::server server;
    server.type<Document>("Document");
    server.function("load(path)", [](std::string path) { auto made = std::make_unique<Document>(); made->path = path; return made; });
    server.function("take(value)", [](int) {});
    server.function("crash()", [] { abort(); });
    server.function("hang(path)", [](std::string path) { std::ofstream{path}; while (access(path.c_str(), F_OK) == 0) usleep(10000); });
    return server.serve();
}
"""

ROLLBACK = "__exit__ gets an exception"


@pytest.fixture(scope="module")
def orders(shared_here: Site) -> Iterator[Any]:
    shared_here.write("orders.py", ORDERS)
    with zhit.Pool("orders:Orders", wait=60) as pool:
        yield pool


@pytest.fixture(scope="module")
def documents(shared_site: Site) -> Any:
    shared_site.worker("--slots", "1", "--server", "--", fixtures.c(DOCUMENTS, name="documents.cpp"))
    return zhit.Pool(address=shared_site.listener("--wait", "60s"))


def broken_source() -> Iterator[bytes]:
    yield b"start"
    raise OSError("the source failed")


@pytest.mark.modes("program", "children")
def test_a_rollback_after_a_caught_error_raises(orders: Any, tmp_path: Path) -> None:
    with pytest.raises(zhit.Lost, match=ROLLBACK), orders.open(tmp_path / "outcome") as order, contextlib.suppress(OSError):
        order.store(zhit.Stream(broken_source()))
    eventually("the server rolls back", (tmp_path / "rolled-back").exists)


def test_a_rollback_after_a_cancelled_task_raises(orders: Any, tmp_path: Path) -> None:
    async def order() -> None:
        async with orders.options(progress=lambda *_: task.cancel()).open(tmp_path / "outcome") as order:
            task = asyncio.ensure_future(order.hang())
            await asyncio.wait([task])

    with pytest.raises(zhit.Lost, match=ROLLBACK):
        asyncio.run(order())
    eventually("the server rolls back", (tmp_path / "rolled-back").exists)


def test_a_caller_that_knows_or_has_nothing_to_lose_gets_no_second_error(orders: Any, tmp_path: Path) -> None:
    with orders.open(tmp_path / "outcome") as order, pytest.raises(zhit.Lost):
        order.crash()
    with pytest.raises(OSError, match="the source failed"), orders.open(tmp_path / "outcome") as order:
        order.store(zhit.Stream(broken_source()))
    with zhit.Pool("orders:Plain", in_process=True).open() as plain, pytest.raises(OSError, match="the source failed"):
        plain.store(zhit.Stream(broken_source()))


@pytest.mark.needs("c++")
class TestDestructors:
    def test_the_block_waits_for_a_handle_that_it_still_holds(self, documents: Any, tmp_path: Path) -> None:
        with documents.open() as library:
            _held = library.load(str(tmp_path / "slow"))
        assert (tmp_path / "slow").read_text() == "saved"

    def test_the_block_waits_for_an_unsent_release(self, documents: Any, tmp_path: Path) -> None:
        with documents.open() as library, library.load(str(tmp_path / "slow")):
            pass
        assert (tmp_path / "slow").read_text() == "saved"

    def test_a_crash_raises(self, documents: Any) -> None:
        with pytest.raises(zhit.Lost), documents.open() as library:
            library.load("crash")

    def test_a_crash_raises_with_asyncio(self, documents: Any) -> None:
        async def load() -> None:
            async with documents.open() as library:
                await library.load("crash")

        with pytest.raises(zhit.Lost):
            asyncio.run(load())

    def test_a_call_that_cannot_be_encoded_leaves_the_release_unsent(self, documents: Any) -> None:
        with pytest.raises(zhit.Lost), documents.open() as library:
            with library.load("crash"):
                pass
            with pytest.raises(TypeError, match="cannot send"):
                library.take(object())

    def test_the_blocks_own_error_is_not_masked(self, documents: Any) -> None:
        with pytest.raises(KeyError), documents.open() as library, library.load("crash"):
            raise KeyError
        with documents.open() as library, library.load(os.devnull), pytest.raises(zhit.Lost):
            library.crash()

    def test_the_block_neither_waits_nor_raises_after_a_timeout(self, documents: Any, tmp_path: Path) -> None:
        """A block that waited would notice the crash."""
        for seconds in limits(0.2):
            with contextlib.suppress(zhit.Timeout), documents.options(timeout=seconds).open() as library:
                _held = library.load("crash")
                with pytest.raises(zhit.Timeout):
                    library.hang(str(tmp_path / "began"))
                break
        (tmp_path / "began").unlink(missing_ok=True)

    def test_the_block_does_not_queue_behind_another_thread(self, documents: Any, tmp_path: Path) -> None:
        def hang() -> None:
            with contextlib.suppress(zhit.Lost):
                library.hang(str(tmp_path / "began"))

        with documents.options(timeout=float("inf")).open() as library, library.load(os.devnull):
            (thread := threading.Thread(target=hang)).start()
            eventually("the call runs", (tmp_path / "began").exists)
        thread.join()
        (tmp_path / "began").unlink()

    def test_an_idle_hit_has_destroyed_its_objects(self) -> None:
        for seconds in limits(0.2):
            with Site() as site:
                site.worker("--slots", "1", "--server", "--", fixtures.c(DOCUMENTS, name="documents.cpp"))
                address = site.listener("--wait", "60s", "--idle", f"{seconds}s")
                with contextlib.ExitStack() as block:
                    try:
                        library = block.enter_context(zhit.Pool(address=address).open())
                        _held = library.load(str(site.folder / "report"))
                    except zhit.Lost:  # On a slow machine, the Hit was idle between these calls.
                        continue
                    eventually("the Hit has ended", (site.folder / "report").exists)
                break
