"""Pages and servers of the package, with all their types: mypy checks this file. With a name, it runs only that function."""

import array
import contextlib
import hashlib
import io
import itertools
import multiprocessing
import os
import sys
from collections.abc import Iterator
from typing import TypeVar

import zhit
import zhit.server
from support import PATIENCE, Site, equal, eventually, limits

E = TypeVar("E", bound=zhit.Error)
THIS = (sys.executable, os.path.abspath(__file__))
SERVER = ("--server", "--", *THIS)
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
        assert "passed before the request was complete" in str(error_of(hit, itertools.repeat(b"a"), zhit.Lost))
    with zhit.Hit(socket) as hit:
        assert hit.ask("whole").startswith(b"1 of 1,")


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
    for seconds in limits(0.3):
        with zhit.Hit(socket, timeout=seconds, wait=PATIENCE) as hit, contextlib.suppress(zhit.Timeout):
            assert error_of(hit, "1h", zhit.Failed).code == 124
            hit.ask("0s")
            with zhit.Hit(socket, label="/orders/7", wait=0.1) as other:
                error_of(other, "0s", zhit.Busy)
            return


def error_of(hit: zhit.Hit, request: zhit.client.Request, kind: type[E]) -> E:
    """Returns the exception that ends a request."""
    try:
        reply = hit.ask(request)
    except kind as error:
        return error
    raise AssertionError(f"{request!r} has the reply {reply!r}")


def passes_silently(site: Site, page: str, *handler: str) -> None:
    worker = site.worker("--slots", "1", *handler)
    equal((site.start(*THIS, page, site.listener(), log=page).wait(PATIENCE), site.log(page)), (0, ""))
    worker.terminate()
    equal(worker.wait(PATIENCE), 0)


def test_replies_may_be_typed_buffers(site: Site) -> None:
    passes_silently(site, "typed_replies", *SERVER, "numbers")


def test_a_deadline_ends_a_slow_upload(site: Site) -> None:
    passes_silently(site, "slow_upload", *SERVER, "counter")


def test_each_outcome_has_its_exception(site: Site) -> None:
    passes_silently(site, "outcomes", *SERVER, "counter")


def test_an_interruption_ends_the_hit(site: Site) -> None:
    passes_silently(site, "interruptions", *SERVER, "counter")


def test_large_bodies_flow_in_both_directions(site: Site) -> None:
    passes_silently(site, "large_bodies", *SERVER, "upper")


def test_timeout_and_wait_have_their_errors(site: Site) -> None:
    passes_silently(site, "times", "--builtin", "sleep")


def test_a_server_below_a_worker_needs_its_socket(site: Site) -> None:
    site.worker("--slots", "1", "--", *THIS, "counter")
    site.run("zhit", "client", "x", code=1)
    assert "add --server to zhit worker" in site.log("run")


def test_a_server_in_a_child_is_told_the_fix(site: Site) -> None:
    site.start("zhit", "worker", "--server", "--", *THIS, "counter_in_a_child", log="worker")
    eventually("the log has the fix", lambda: "call serve() in the process that the worker starts" in site.log("worker"))


def test_the_module_finds_its_program_beside_python(site: Site) -> None:
    """As in a virtual environment that is not activated."""
    version = site.run("zhit", "--version")
    site.run(sys.executable, "-m", "venv", "--without-pip", "env")
    (site.folder / "env/bin/zhit").symlink_to(site.env.pop("ZHIT"))
    equal(site.run(site.folder / "env/bin/python", "-m", "zhit", "--version", env={"PATH": "/nowhere"}), version)


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
