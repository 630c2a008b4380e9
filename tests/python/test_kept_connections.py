"""Which Hits share a TCP or TLS connection, against the real listener. The conformance suite checks the frames."""

from __future__ import annotations

import asyncio
import builtins
import contextlib
import os
import shutil
import socket
import sys
import time
import warnings
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import zhit
from common import class_worker, tcp_listener
from quits import check_quits
from support import Site, equal, free_port, raises
from zhit import client

pytestmark = pytest.mark.needs("openssl")

THREADS = 4
Place = dict[str, Any]


@pytest.fixture(scope="module")
def places(shared_site: Site) -> dict[str, Place]:
    shared_site.worker("--builtin", "echo", "--slots", str(2 * THREADS))
    files = {"certificate": shared_site.folder / "own.pem", "ca": shared_site.folder / "ca.pem"}
    tls = {"addresses": shared_site.tls_listener("--wait", "60s"), **files}
    return {"tcp": {"addresses": tcp_listener(shared_site, "--wait", "60s")}, "tls": tls}


@pytest.fixture(autouse=True)
def _patient_client(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """A slow machine must not end the keeping."""
    for name in "KEPT_SECONDS", "ECHO_SECONDS", "CONNECT_SECONDS":
        monkeypatch.setattr(client, name, 600)
    client._Kept.close_idle()
    yield
    client._Kept.close_idle()


@pytest.fixture(params=["tcp", "tls"])
def place(request: pytest.FixtureRequest, places: dict[str, Place]) -> Place:
    return places[request.param]


def connection_of(hit: zhit.Hit | zhit.AsyncHit) -> int:
    """Unlike a port or a descriptor, the inode is not reused soon."""
    return os.fstat(hit.socket.fileno()).st_ino


def page(place: Place, **options: Any) -> int:
    with zhit.Hit(**place, **options) as hit:
        equal(hit.ask(text := os.urandom(8)), text)
        return connection_of(hit)


async def async_page(place: Place) -> int:
    async with zhit.AsyncHit(**place) as hit:
        equal(await hit.ask(text := os.urandom(8)), text)
        return connection_of(hit)


def is_open(connection: int) -> bool:
    for descriptor in os.listdir("/proc/self/fd"):
        with contextlib.suppress(OSError):
            if os.readlink(f"/proc/self/fd/{descriptor}") == f"socket:[{connection}]":
                return True
    return False


def holds_in_child(check: Callable[[], bool]) -> bool:
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)  # Other tests may have left threads.
        child = os.fork()
    if not child:
        is_right = False
        try:
            is_right = check()
        finally:
            os._exit(not is_right)
    return os.waitpid(child, 0)[1] == 0


@pytest.mark.modes("program", "gevent", "eventlet")
def test_concurrent_hits_need_one_connection_each(place: Place) -> None:
    with ThreadPoolExecutor(THREADS) as threads:
        assert len(set(threads.map(lambda _: page(place), range(50 * THREADS)))) <= 2 * THREADS


def test_the_option_turns_keeping_off(place: Place) -> None:
    kept, first, second = page(place), page(place, keep_connection=False), page(place, keep_connection=False)
    assert len({kept, first, second}) == 3 and not is_open(first)
    equal(page(place), kept)
    with raises(TypeError, "cannot use keep_connection='no'"):
        page(place, keep_connection="no")


@pytest.mark.parametrize(("keeps", "idle"), [(None, 2), (False, 0)])
def test_a_pool_passes_the_option_on(here: Site, keeps: bool | None, idle: int) -> None:
    address = f"127.0.0.1:{free_port()}"
    here.worker("--server", "--", sys.executable, "-m", "zhit.host", "collections:Counter")
    pool = zhit.Pool("collections:Counter", address="tcp://" + here.listener("--wait", "60s", address=address), keep_connection=keeps)
    for _ in range(3):
        equal([pool.call("most_common"), asyncio.run(pool.call_async("most_common"))], [[], []])
    equal(len(client._Kept.idle), idle)


def test_event_loops_share_connections_but_not_with_blocking_hits(place: Place) -> None:
    async def pages() -> set[int]:
        return {await async_page(place) for _ in range(20)}

    blocking, first = page(place), asyncio.run(pages())
    assert len(first) == 1 and first == asyncio.run(pages()) != {blocking}
    with ThreadPoolExecutor(THREADS) as threads:
        assert len(set().union(*threads.map(lambda _: asyncio.run(pages()), range(THREADS)))) <= 2 * THREADS
    equal(page(place), blocking)


@pytest.mark.parametrize("ending", ["cancel", "close"])
def test_an_interrupted_check_closes_its_connection(place: Place, ending: str) -> None:
    async def main() -> None:
        kept, hit = await async_page(place), zhit.AsyncHit(**place)
        connecting = asyncio.ensure_future(hit.connect())
        await asyncio.sleep(0)
        equal(connection_of(hit), kept)
        if ending == "cancel":
            connecting.cancel()
        else:
            await hit.close()
        with pytest.raises(asyncio.CancelledError if ending == "cancel" else zhit.Lost):
            await connecting
        assert not is_open(kept)
        if ending == "cancel":
            async with hit:
                equal(await hit.ask("again"), b"again")

    asyncio.run(main())


def test_a_closed_hit_cannot_touch_the_next_one(place: Place) -> None:
    with zhit.Hit(**place) as first:
        first.ask("first")
        kept = connection_of(first)
    with zhit.Hit(**place) as second:
        first.cancel()
        first.close()
        with raises(zhit.Lost, "it is closed"):
            first.ask("late")
        equal((second.ask("second"), connection_of(second)), (b"second", kept))


def test_an_unread_reply_or_a_timeout_on_the_socket_ends_the_connection(place: Place) -> None:
    for spoil in lambda hit: next(hit.stream(bytes(200_000))), lambda hit: hit.socket.settimeout(60):
        with zhit.Hit(**place) as hit:
            hit.ask("first")
            connection = connection_of(hit)
            spoil(hit)
        assert not is_open(connection)


def test_the_next_hit_closes_all_expired_connections(places: dict[str, Place], monkeypatch: pytest.MonkeyPatch) -> None:
    old, clock = [page(place) for place in places.values()], time.monotonic
    monkeypatch.setattr(time, "monotonic", lambda: clock() + client.KEPT_SECONDS)
    assert page(places["tcp"]) not in old and not any(map(is_open, old))


def test_only_the_last_used_connections_stay(place: Place, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(client, "KEPT_CONNECTIONS", 2)
    hits = [zhit.Hit(**place) for _ in range(3)]
    connections = list(map(connection_of, hits))
    for hit in hits:
        with hit:
            hit.ask("x")
    equal(list(map(is_open, connections)), [False, True, True])


def test_only_equal_files_share_a_connection(places: dict[str, Place], tmp_path: Path) -> None:
    place = {**places["tls"], "certificate": shutil.copy(places["tls"]["certificate"], tmp_path)}
    first = page(place)
    client._Credentials.loaded.clear()
    equal(page(place), first)
    with open(place["certificate"], "a") as file:
        file.write("\n")
    assert first != page(place) != page(places["tls"])


def test_settled_files_are_not_read_again(places: dict[str, Place], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(client, "RELOAD_SECONDS", 600)
    monkeypatch.setattr(client, "SETTLE_SECONDS", -600)
    client._Credentials.loaded.clear()
    first = page(places["tls"])
    with monkeypatch.context() as patch:
        patch.setattr(builtins, "open", None)
        patch.setattr(socket, "getaddrinfo", None)
        second = page(places["tls"])
    equal(second, first)


def test_a_hit_with_its_own_context_shares_no_connection(places: dict[str, Place]) -> None:
    async def own_page() -> int:
        hit = zhit.AsyncHit(**places["tls"])
        hit.tls.check_hostname = False
        async with hit:
            await hit.ask("x")
            return connection_of(hit)

    kept, own = asyncio.run(async_page(places["tls"])), asyncio.run(own_page())
    assert own != kept and not is_open(own)


@pytest.mark.modes("program", "gevent")
def test_a_child_leaves_idle_connections_to_its_parent(place: Place) -> None:
    kept = page(place)
    assert holds_in_child(lambda: not is_open(kept) and kept != page(place) == page(place))
    equal(page(place), kept)


def test_a_child_without_the_hooks_of_a_fork_shares_no_connection(place: Place, monkeypatch: pytest.MonkeyPatch) -> None:
    kept, parent = page(place), os.getpid()
    monkeypatch.setattr(os, "getpid", lambda: parent + 1)
    assert page(place) != kept and not is_open(kept)


@pytest.mark.parametrize("user", ["parent", "child", "neither"])
def test_a_hit_that_was_open_during_a_fork_keeps_no_connection(place: Place, user: str) -> None:
    def finish(process: str) -> bool:
        with hit:
            is_answered = user != process or hit.ask("last") == b"last"
        return is_answered and not is_open(connection)

    hit = zhit.Hit(**place)
    hit.ask("first")
    connection = connection_of(hit)
    assert holds_in_child(lambda: finish("child"))
    assert finish("parent")


def test_a_program_exits_without_a_thread_or_a_warning(places: dict[str, Place], site: Site) -> None:
    code = "import sys, threading, zhit\nwith zhit.Hit(sys.argv[1]) as hit: hit.ask('x')\nprint(threading.active_count())"
    equal(site.run(sys.executable, "-X", "dev", "-c", code, places["tcp"]["addresses"]), "1\n")
    equal(site.log("run"), "")


@pytest.mark.parametrize("way", ["blocking", "asyncio"])
@pytest.mark.parametrize("is_allowed", [True, False])
def test_later_quits_with_its_request_only_if_the_listener_allows_it(site: Site, is_allowed: bool, way: str) -> None:
    async def async_block(pool: zhit.Pool[..., Any], number: int) -> object:
        async with pool.later() as shop:
            return shop.echo(number)

    def block(pool: zhit.Pool[..., Any], number: int) -> object:
        if way == "asyncio":
            return asyncio.run(async_block(pool, number))
        with pool.later() as shop:
            return shop.echo(number)

    def run_three(proxy: str) -> None:
        pool: zhit.Pool[..., Any] = zhit.Pool(address=proxy, keep_connection=True)
        equal([zhit.result(block(pool, number)) for number in range(3)], [0, 1, 2])
        client._Kept.close_idle()

    class_worker(site, "shop:Shop", "--slots", "1")
    check_quits(tcp_listener(site, "--wait", "60s"), run_three, is_allowed)
