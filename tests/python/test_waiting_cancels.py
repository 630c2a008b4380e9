"""A large first request that is cancelled while it waits for a slot never starts, although the listener could not see a C frame."""

from __future__ import annotations

import asyncio
import io
import socket
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
import zhit
from common import frame, tcp_listener
from support import PATIENCE, Site, equal, eventually, raises

pytestmark = pytest.mark.needs("openssl")

LARGE = b"large".ljust(1_000_000)
Place = dict[str, Any]

SERVER = """
import os, time, zhit

ran = []

def answer(_, request):
    if request == b"crash":
        os._exit(1)
    if request == b"wait":
        zhit.progress(0, 0, "")
        while not zhit.cancelled():
            time.sleep(0.01)
    if request == b"hold":
        ran.clear()
    ran.append(request[:5].decode())
    return " ".join(ran)

zhit.serve(lambda: None, answer)
"""


@pytest.fixture(scope="module")
def places(shared_site: Site) -> dict[str, Place]:
    shared_site.worker("--slots", "1", "--server", "--", sys.executable, shared_site.write("ledger.py", SERVER))
    files = {"certificate": shared_site.folder / "own.pem", "ca": shared_site.folder / "ca.pem"}
    return {
        "unix": {"addresses": shared_site.listener("--wait", "60s")},
        "tcp": {"addresses": tcp_listener(shared_site, "--wait", "60s")},
        "tls": {"addresses": shared_site.tls_listener("--wait", "60s"), **files},
    }


@pytest.fixture(params=["unix", "tcp", "tls"])
def place(request: pytest.FixtureRequest, places: dict[str, Place]) -> Place:
    return places[request.param]


@pytest.fixture
def holder(place: Place) -> Iterator[zhit.Hit]:
    """Has the only slot."""
    with zhit.Hit(**place) as hit:
        hit.ask("hold")
        yield hit


@pytest.mark.parametrize("form", [bytes, lambda data: [data[:60_000], data[60_000:]], io.BytesIO], ids=["bytes", "list", "file"])
def test_the_hit_goes_on_with_the_same_numbers(place: Place, holder: zhit.Hit, form: Any) -> None:
    with ThreadPoolExecutor() as threads, zhit.Hit(**place) as hit:
        for number in 1, 2:
            reply = threads.submit(hit.ask, form(LARGE))
            eventually("the request waits", lambda number=number: hit.asked == number and hit._is_open and hit._has_sent)
            hit.cancel()
            with raises(zhit.Failed, "it did not run"):
                reply.result(PATIENCE / 4)
        holder.close()
        equal(hit.ask(LARGE), b"hold large")
        with raises(zhit.Failed, "cancelled"):
            hit.ask("wait", progress=lambda *_: hit.cancel())
        with pytest.raises(zhit.Lost) as lost:
            hit.ask("crash")
        equal((lost.value.answered, lost.value.may_have_run), (4, 5))


def test_an_async_hit_goes_on_too(place: Place, holder: zhit.Hit) -> None:
    async def main() -> None:
        async with zhit.AsyncHit(**place) as hit:
            reply = asyncio.ensure_future(hit.ask(LARGE))
            await asyncio.sleep(0)
            hit.cancel()
            with raises(zhit.Failed, "it did not run"):
                await asyncio.wait_for(reply, PATIENCE / 4)
            holder.close()
            equal(await hit._call(b"next", list, None), b"hold next")

    asyncio.run(main())


def test_a_cancelled_task_has_sent_nothing_of_its_request() -> None:
    async def main() -> None:
        async with zhit.AsyncHit(f"tcp://127.0.0.1:{server.getsockname()[1]}", keep_connection=False) as hit:
            reply = asyncio.ensure_future(hit.ask(LARGE))
            await asyncio.sleep(0)
            reply.cancel()
            await asyncio.wait([reply])

    with socket.create_server(("127.0.0.1", 0)) as server:
        asyncio.run(main())
        with server.accept()[0] as connection, connection.makefile("rb") as received:
            equal(received.read(100), frame(b"H", b"announce=1"))


def test_a_page_cancels_a_constructor_with_large_arguments(here: Site) -> None:
    async def cancel_task() -> None:
        opening = asyncio.ensure_future((page := pool.open(LARGE)).__aenter__())
        while not page._caller:
            await asyncio.sleep(0)
        page.cancel()
        with raises(zhit.Failed, "it did not run"):
            await asyncio.wait_for(opening, PATIENCE / 4)

    here.worker("--slots", "1", "--server", "--", sys.executable, "-m", "zhit.host", "io:BytesIO")
    pool = zhit.Pool(io.BytesIO, address=tcp_listener(here, "--wait", "60s"))
    with ThreadPoolExecutor() as threads, pool.open():
        opened = threads.submit((page := pool.open(LARGE)).__enter__)
        eventually("the request waits", lambda: page._caller and page._caller.link.asked)
        page.cancel()
        with raises(zhit.Failed, "it did not run"):
            opened.result(PATIENCE / 4)
        asyncio.run(cancel_task())
    with pool.open(LARGE) as file:
        equal(file.getvalue(), LARGE)
