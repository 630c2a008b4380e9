"""An address that has just refused a connection or stayed silent comes last, and is never skipped."""

from __future__ import annotations

import asyncio
import socket
import time
from collections.abc import Callable, Iterator
from typing import Any

import pytest
import zhit
from support import Site, equal, raises
from zhit import client

HITS = 30  # With a random order, all of them avoid an address once in a billion runs.
Connect = Callable[..., list[int]]


@pytest.fixture
def connect(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Connect:
    """The function opens and closes Hits, and returns the ports that they have dialled."""
    dialled: list[int] = []
    start = client._Connection._start_connecting

    def start_connecting(hit: client._Connection, place: tuple[str, int]) -> bool:
        dialled.append(place[1])
        return start(hit, place)

    async def open_async(addresses: str, **options: Any) -> None:
        async with zhit.AsyncHit(addresses, **options):
            pass

    def connect(addresses: str, count: int = HITS, **options: Any) -> list[int]:
        dialled.clear()
        for _ in range(count):
            if request.param == "async":
                asyncio.run(open_async(addresses, **options))
            else:
                zhit.Hit(addresses, **options).close()
        return dialled.copy()

    monkeypatch.setattr(client._Connection, "_start_connecting", start_connecting)
    monkeypatch.setattr(client, "_setbacks", client._Setbacks())
    monkeypatch.setattr(client, "SETBACK_SECONDS", 600)
    return connect


pytestmark = pytest.mark.parametrize("connect", ["blocking", "async"], indirect=True)


@pytest.fixture
def up() -> Iterator[int]:
    with socket.create_server(("127.0.0.1", 0), backlog=10 * HITS) as server:
        yield server.getsockname()[1]


@pytest.fixture
def down() -> Iterator[socket.socket]:
    """Refuses connections until it listens."""
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        yield server


def tcp(*ports: int) -> str:
    return ",".join(f"tcp://127.0.0.1:{port}" for port in ports)


def test_a_refusing_address_comes_last_for_a_while(connect: Connect, up: int, down: socket.socket, monkeypatch: pytest.MonkeyPatch) -> None:
    port, clock = down.getsockname()[1], time.monotonic
    equal(connect(tcp(up, port)).count(port), 1)
    monkeypatch.setattr(time, "monotonic", lambda: clock() + client.SETBACK_SECONDS)
    equal(connect(tcp(up, port)).count(port), 1)


def test_an_address_is_never_skipped_and_a_success_ends_its_setback(connect: Connect, up: int, down: socket.socket) -> None:
    port = down.getsockname()[1]
    with raises(ConnectionError):
        connect(tcp(port), 1)
    down.listen(10 * HITS)
    equal(set(connect(tcp(up, port))), {up})
    equal(connect(tcp(port), 1), [port])
    equal(set(connect(tcp(up, port))), {up, port})


def test_each_ip_address_of_a_name_has_its_setback(connect: Connect, up: int, down: socket.socket, monkeypatch: pytest.MonkeyPatch) -> None:
    port = down.getsockname()[1]
    monkeypatch.setattr(client, "_look_up", lambda _: [(socket.AF_INET, ("127.0.0.1", each)) for each in (port, up)])
    equal(connect("tcp://localhost:1", 3), [port, up, up, up])


@pytest.mark.needs("openssl")
def test_silence_is_a_setback_but_a_wrong_certificate_is_none(
    connect: Connect, up: int, site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    good, files = site.tls_listener(), {"certificate": site.folder / "own.pem", "ca": site.folder / "ca.pem"}
    silent, misnamed = f"tls://localhost:{up}", good.replace("localhost", "127.0.0.1")
    with raises(OSError, "IP address mismatch"):
        connect(misnamed, 1, **files)
    assert not client._setbacks.is_recent(misnamed)
    with monkeypatch.context() as patch, raises(OSError):
        patch.setattr(client, "CONNECT_SECONDS", 0.05)
        connect(silent, 1, **files)
    assert up not in connect(f"{good},{silent}", **files)
