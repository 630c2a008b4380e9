"""Servers and pages for the tests of the Python module: python.py NAME [SOCKET]. The names are those of the functions."""

import hashlib
import io
import sys
from collections.abc import Iterator
from typing import TypeVar

import zhit

E = TypeVar("E", bound=zhit.Error)
runs = 0  # All requests that have run in this server.
closed = 0  # All Hits that have ended.


def counter() -> None:
    """A server that counts the requests of a Hit, and fails as it is told."""

    def call(requests: list[bytes], request: bytes) -> str:
        global runs
        runs += 1
        requests.append(request)
        if request == b"scene":
            raise zhit.Failed(4, "there is no such scene")
        if request == b"bug":
            raise KeyError("key")
        if request == b"exit":
            raise KeyboardInterrupt
        return f"{len(requests)} of {runs}, {closed} closed"

    def close(requests: list[bytes]) -> None:
        global closed
        closed += 1

    zhit.serve(list, call, close)


def upper() -> None:
    """A server that answers each piece of a request before it reads the next one."""

    def call(state: None, request: Iterator[bytes]) -> Iterator[bytes]:
        return (piece.upper() for piece in request)

    zhit.serve(lambda: None, call, stream=True)


def outcomes(socket: str) -> None:
    """Each outcome has its exception, and a request that failed does not end the Hit."""
    with zhit.Hit(socket) as hit:
        assert hit.ask("text") == b"1 of 1, 0 closed"
        failed = error_of(hit, "scene", zhit.Failed)
        assert (failed.code, str(failed)) == (4, "there is no such scene")
        failed = error_of(hit, "bug", zhit.Failed)
        assert (failed.code, str(failed)) == (70, "KeyError: 'key'")
        assert hit.ask(b"bytes") == b"4 of 4, 0 closed"
        lost = error_of(hit, "exit", zhit.Lost)
        assert (lost.answered, lost.may_have_run) == (4, 5), vars(lost)
        assert error_of(hit, "more", zhit.Lost) is lost


def interruptions(socket: str) -> None:
    """A request that the page does not complete never runs, and a reply that it does not read never answers the next request."""

    def broken_file() -> Iterator[bytes]:
        yield b"a part"
        raise OSError("cannot read the rest")

    with zhit.Hit(socket) as hit:
        assert hit.ask("whole") == b"1 of 1, 0 closed"
        try:
            hit.ask(broken_file())
        except OSError as error:
            assert str(error) == "cannot read the rest"
        assert "interrupted" in str(error_of(hit, "next", zhit.Lost))
    with zhit.Hit(socket) as hit:
        assert hit.ask("first") == b"1 of 2, 1 closed"
        next(hit.stream("second"))
        assert "interrupted" in str(error_of(hit, "third", zhit.Lost))
    with zhit.Hit(socket) as hit:
        assert hit.ask("fourth") == b"1 of 4, 2 closed"


def large_bodies(socket: str) -> None:
    """Both directions carry more than the sockets and zhit hold, so the page must read while it sends."""
    line = b"a line of twenty byt\n"
    body = line * 1_500_000
    with zhit.Hit(socket) as hit:
        for request in (body, io.BytesIO(body), (line * 50_000 for _ in range(30))):
            digest = hashlib.sha256()
            for piece in hit.stream(request):
                digest.update(piece)
            assert digest.digest() == hashlib.sha256(body.upper()).digest()
        assert hit.ask("") == b""


def times(socket: str) -> None:
    """With a worker that has one slot, which sleeps."""
    with zhit.Hit(socket, timeout=2) as hit:
        assert error_of(hit, "1h", zhit.Failed).code == 124
        hit.ask("0s")
        with zhit.Hit(socket, "label=/orders/7", wait=0.1) as other:
            error_of(other, "0s", zhit.Busy)


def error_of(hit: zhit.Hit, request: str, kind: type[E]) -> E:
    """Returns the exception that ends a request."""
    try:
        reply = hit.ask(request)
    except kind as error:
        return error
    raise AssertionError(f"{request} has the reply {reply!r}")


globals()[sys.argv[1]](*sys.argv[2:])
