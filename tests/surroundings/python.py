"""Servers and pages for the tests of the Python module: python.py NAME [SOCKET]. The names are those of the functions."""

import array
import contextlib
import hashlib
import io
import itertools
import multiprocessing
import os
import socket as sockets
import sys
import threading
from collections.abc import Iterator
from typing import TypeVar

import zhit
import zhit.server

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


def types_of_setup() -> None:
    """Only for mypy, which reports an `ignore` that hides no error."""

    def call(state: str, request: bytes) -> str:
        return state

    def title(folder: bytes) -> str:
        return folder.decode()

    def nothing() -> None:
        pass

    if runs == 1:
        zhit.serve(title, call, setup=os.getcwdb, teardown=os.chdir)
    if runs == 2:
        zhit.serve(os.getcwd, call, setup=nothing, teardown=nothing)
    if runs == 3:
        zhit.serve(title, lambda state, pieces: next(pieces), setup=os.getcwdb, stream=True)
    if runs == 4:
        zhit.serve(title, call, setup=os.getpid)  # type: ignore[arg-type]
    if runs == 5:
        zhit.serve(title, call)  # type: ignore[arg-type]


def counter_in_a_child() -> None:
    """The parent has taken the socket when it starts the child."""
    zhit.serve(lambda: None, lambda state, request: request, setup=multiprocessing.get_context("fork").Process(target=counter).start)


NUMBERS = array.array("d", range(30_000))


def numbers() -> None:
    """A server whose replies are typed buffers."""
    replies: dict[bytes, zhit.server.Reply] = {b"whole": NUMBERS, b"half": memoryview(NUMBERS)[::2], b"pieces": [NUMBERS, NUMBERS[:3]]}
    zhit.serve(lambda: None, lambda state, request: replies[request])


def typed_replies(socket: str) -> None:
    with zhit.Hit(socket) as hit:
        assert hit.ask("whole") == NUMBERS.tobytes()
        assert hit.ask("half") == NUMBERS[::2].tobytes()
        assert hit.ask("pieces") == (NUMBERS + NUMBERS[:3]).tobytes()


def slow_upload(socket: str) -> None:
    """The deadline passes while the page still sends its request."""
    with zhit.Hit(socket, timeout=0.1) as hit:
        assert error_of(hit, itertools.repeat(b"a"), zhit.Failed).code == 124
    with zhit.Hit(socket) as hit:
        assert hit.ask("whole").startswith(b"1 of 1,")


def users() -> None:
    """Runs two servers without a worker as user 1001, and asks them as several users. A socket belongs to the user that creates it."""

    def connect(user: int, host: str, port: int) -> sockets.socket:
        os.seteuid(user)
        while True:
            with contextlib.suppress(ConnectionRefusedError):
                connection = sockets.create_connection((host, port))
                os.seteuid(0)
                return connection

    def serve() -> None:
        os.setuid(1001)
        threading.Thread(target=lambda: zhit.serve(list, lambda state, request: request, address="tcp://127.0.0.1:7001")).start()
        counter()

    "host".encode("idna")  # The other users may be unable to read the modules of Python.
    multiprocessing.get_context("fork").Process(target=serve, daemon=True).start()
    for host in ("127.0.0.1", "::ffff:127.0.0.1") if sockets.has_dualstack_ipv6() else ("127.0.0.1",):
        for user, port, kind in ((0, 7000, b"D"), (1001, 7000, b"D"), (1002, 7000, b"X"), (1002, 7001, b"D")):
            with connect(user, host, port) as connection:
                connection.sendall(b"E\0\0\0\1x")
                assert connection.recv(1) == kind, (user, host, port)

    # The kernel forgets the owner of a closed socket.
    with sockets.create_server(("127.0.0.1", 7002)) as listener:
        client = connect(1002, "127.0.0.1", 7002)
        with listener.accept()[0] as connection:
            assert zhit.server.user_of_client(connection) == 1002
            client.close()
            assert zhit.server.user_of_client(connection) is None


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
        with zhit.Hit(socket, label="/orders/7", wait=0.1) as other:
            error_of(other, "0s", zhit.Busy)


def error_of(hit: zhit.Hit, request: zhit.client.Request, kind: type[E]) -> E:
    """Returns the exception that ends a request."""
    try:
        reply = hit.ask(request)
    except kind as error:
        return error
    raise AssertionError(f"{request!r} has the reply {reply!r}")


globals()[sys.argv[1]](*sys.argv[2:])
