"""A `with` block that ends normally warns if its work was not kept, and waits for the destructors that it asked for."""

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

Capture = pytest.CaptureFixture[str]


@pytest.fixture(autouse=True)
def strict(shared_here: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    """None of these warnings may become an error."""
    monkeypatch.setenv("ZHIT_WARNINGS", "error")


@pytest.fixture(scope="module")
def orders(shared_here: Site) -> Iterator[Any]:
    shared_here.write("orders.py", ORDERS)
    with zhit.Pool("orders:Orders", wait=60) as pool:
        yield pool


@pytest.fixture(scope="module")
def documents(shared_site: Site) -> Any:
    shared_site.worker("--slots", "1", "--server", "--", fixtures.c(DOCUMENTS, name="documents.cpp"))
    return zhit.Pool(address=shared_site.listener("--wait", "60s"))


def warnings_in(capsys: Capture) -> list[str]:
    return [line.rpartition(" ")[2] for line in capsys.readouterr().err.splitlines() if line.startswith("zhit: warning")]


def broken_source() -> Iterator[bytes]:
    yield b"start"
    raise OSError("the source failed")


@pytest.mark.modes("program", "children")
def test_a_rollback_after_a_caught_error_warns_once(orders: Any, tmp_path: Path, capsys: Capture) -> None:
    for _ in range(2):
        with orders.open(tmp_path / "outcome") as order, pytest.raises(OSError, match="the source failed"):
            order.store(zhit.Stream(broken_source()))
    eventually("the server rolls back", (tmp_path / "rolled-back").exists)
    assert warnings_in(capsys) == ["[rolled-back]"]


def test_a_rollback_after_a_cancelled_task_warns(orders: Any, tmp_path: Path, capsys: Capture) -> None:
    async def order() -> None:
        async with orders.options(progress=lambda *_: task.cancel()).open(tmp_path / "outcome") as order:
            task = asyncio.ensure_future(order.hang())
            await asyncio.wait([task])

    asyncio.run(order())
    eventually("the server rolls back", (tmp_path / "rolled-back").exists)
    assert warnings_in(capsys) == ["[rolled-back]"]


def test_a_caller_that_knows_or_has_nothing_to_lose_is_not_warned(orders: Any, tmp_path: Path, capsys: Capture) -> None:
    with orders.open(tmp_path / "outcome") as order, pytest.raises(zhit.Lost):
        order.crash()
    with pytest.raises(OSError, match="the source failed"), orders.open(tmp_path / "outcome") as order:
        order.store(zhit.Stream(broken_source()))
    with zhit.Pool("orders:Plain", in_process=True).open() as plain, pytest.raises(OSError, match="the source failed"):
        plain.store(zhit.Stream(broken_source()))
    assert warnings_in(capsys) == []


@pytest.mark.needs("c++")
class TestDestructors:
    def test_the_block_waits_for_an_unsent_release(self, documents: Any, tmp_path: Path, capsys: Capture) -> None:
        with documents.open() as library, library.load(str(tmp_path / "slow")):
            pass
        assert ((tmp_path / "slow").read_text(), warnings_in(capsys)) == ("saved", [])

    def test_a_crash_warns_once(self, documents: Any, capsys: Capture) -> None:
        for _ in range(2):
            with documents.open() as library, library.load("crash"):
                pass
        assert warnings_in(capsys) == ["[destructor-failed]"]

    def test_a_crash_warns_with_asyncio(self, documents: Any, capsys: Capture) -> None:
        async def load() -> None:
            async with documents.open() as library, await library.load("crash"):
                pass

        asyncio.run(load())
        assert warnings_in(capsys) == ["[destructor-failed]"]

    def test_a_call_that_cannot_be_encoded_leaves_the_release_unsent(self, documents: Any, capsys: Capture) -> None:
        with documents.open() as library:
            with library.load("crash"):
                pass
            with pytest.raises(TypeError, match="cannot send"):
                library.take(object())
        assert warnings_in(capsys) == ["[destructor-failed]"]

    def test_other_blocks_do_not_wait(self, documents: Any, capsys: Capture) -> None:
        """A block that waited would notice the crash."""
        with documents.open() as library:
            with library.load(os.devnull):
                pass
            library.load("crash")
        with pytest.raises(KeyError), documents.open() as library, library.load("crash"):
            raise KeyError
        with documents.open() as library, library.load(os.devnull), pytest.raises(zhit.Lost):
            library.crash()
        assert warnings_in(capsys) == []

    def test_the_block_does_not_queue_behind_another_thread(self, documents: Any, tmp_path: Path, capsys: Capture) -> None:
        def hang() -> None:
            with contextlib.suppress(zhit.Lost):
                library.hang(str(tmp_path / "began"))

        with documents.options(timeout=float("inf")).open() as library, library.load(os.devnull):
            (thread := threading.Thread(target=hang)).start()
            eventually("the call runs", (tmp_path / "began").exists)
        thread.join()
        (tmp_path / "began").unlink()
        assert warnings_in(capsys) == ["[destructor-failed]"]

    def test_an_idle_hit_has_destroyed_its_objects(self, capsys: Capture) -> None:
        for seconds in limits(0.2):
            with Site() as site, contextlib.suppress(zhit.Lost):
                site.worker("--slots", "1", "--server", "--", fixtures.c(DOCUMENTS, name="documents.cpp"))
                address = site.listener("--wait", "60s", "--idle", f"{seconds}s")
                with zhit.Pool(address=address).open() as library, library.load(str(site.folder / "report")):
                    eventually("the Hit has ended", (site.folder / "report").exists)
                break
        assert warnings_in(capsys) == []
