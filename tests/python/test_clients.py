"""`Hit` and `AsyncHit` with threads, tasks, signals and sessions, against the real listener."""

import asyncio
import contextlib
import pickle
import signal
import socket
import sys
import threading

import pytest
import zhit
from support import equal, free_port

pytestmark = pytest.mark.needs("openssl")

SERVER = """
import time, zhit

def call(state, pieces):
    first = next(pieces)
    if first == b"wait":
        while not zhit.cancelled():
            zhit.progress(time.monotonic_ns(), 0, "waiting")
            time.sleep(0.01)
        raise zhit.Failed(125, "cancelled")
    while first == b"silent" and not zhit.cancelled():
        time.sleep(0.01)
    yield first
    yield from pieces

zhit.serve(dict, call, stream=True)
"""


@contextlib.contextmanager
def raises(kind, text="", **fields):
    try:
        yield
    except kind as error:
        assert text in str(error), error
        equal({name: getattr(error, name) for name in fields}, fields)
    else:
        raise AssertionError(f"no {kind.__name__}")


@pytest.fixture(scope="module")
def places(shared_site):
    start_worker(shared_site)
    tcp = "tcp://" + shared_site.listener("--wait", "60s", address=f"127.0.0.1:{free_port()}")
    return {"unix": {"addresses": shared_site.listener("--wait", "60s")}, "tcp": {"addresses": tcp}, "tls": tls_place(shared_site)}


def tls_place(site):
    return {"addresses": site.tls_listener("--wait", "60s"), "certificate": site.folder / "own.pem", "ca": site.folder / "ca.pem"}


def start_worker(site):
    site.worker("--slots", "1", "--server", "--", sys.executable, site.write("library.py", SERVER))


@pytest.fixture(params=["unix", "tls"])
def place(request, places):
    return places[request.param]


@pytest.fixture
def address(places):
    return places["unix"]["addresses"]


@pytest.fixture(autouse=True)
def unusual_settings():
    """Other parts of a program may change SIGPIPE and the default timeout."""
    handlers = {number: signal.getsignal(number) for number in (signal.SIGPIPE, signal.SIGALRM)}
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    socket.setdefaulttimeout(0.001)
    yield
    socket.setdefaulttimeout(None)
    signal.setitimer(signal.ITIMER_REAL, 0)
    for number, handler in handlers.items():
        signal.signal(number, handler)


def test_another_thread_cancels_or_closes(place):
    def when_running(action):
        running = threading.Event()
        threading.Thread(target=lambda: running.wait() and action(), daemon=True).start()
        return lambda *_: running.set()

    with zhit.Hit(**place) as hit:
        hit.cancel()
        with raises(zhit.Failed, code=125):
            hit.ask("wait", progress=when_running(hit.cancel))
        hit.cancel()
        equal(hit.ask("next"), b"next")
        with raises(zhit.Lost, code=6, answered=2, may_have_run=3):
            hit.ask("wait", progress=when_running(hit.close))


def test_a_timeout_of_the_socket_ends_the_hit(place):
    with zhit.Hit(**place) as hit:
        hit.ask("first")
        hit.socket.settimeout(0.1)
        for request in ("silent", "next"):
            with raises(zhit.Lost, answered=1, may_have_run=2):
                hit.ask(request)


@pytest.mark.parametrize("place", ["unix", "tcp", "tls"], indirect=True)
def test_a_last_page_ends_its_session_without_a_request(place):
    async def last_page(key):
        async with zhit.AsyncHit(**place, hit=key):
            pass

    for end in (lambda key: zhit.Hit(**place, hit=key).close(), lambda key: asyncio.run(last_page(key))):
        with zhit.Hit(**place, ttl=600) as first:
            first.ask("first")
        zhit.Hit(**place, ttl=600, hit=first.key).close()  # This page keeps the session.
        with zhit.Hit(**place, ttl=600, hit=first.key, wait=60) as second:
            second.ask("second")
        end(first.key)
        with zhit.Hit(**place) as hit:  # The worker has only one slot.
            hit.ask("next")


def test_a_cancelled_task_leaves_no_reply(place):
    async def page():
        async with zhit.AsyncHit(**place) as hit:
            running = asyncio.Event()
            first = asyncio.ensure_future(hit.ask("wait", progress=lambda *_: running.set()))
            await running.wait()
            waiting = asyncio.ensure_future(hit.ask("never sent"))
            await asyncio.sleep(0)
            waiting.cancel()
            hit.cancel()
            with raises(zhit.Failed, code=125):
                await first
            requests = [bytes([number]) * 100_000 for number in range(8)]
            assert await asyncio.gather(*map(hit.ask, requests)) == requests

            running.clear()
            task = asyncio.ensure_future(hit.ask("wait", progress=lambda *_: running.set()))
            await running.wait()
            task.cancel()
            with raises(zhit.Lost, "interrupted", answered=9, may_have_run=10):
                await hit.ask("next")
            async with zhit.AsyncHit(**place) as other:  # The slot is free before the block ends.
                equal(await other.ask("other"), b"other")

    asyncio.run(page())


def test_a_request_can_wait_for_its_reply(place):
    async def page():
        replies = asyncio.Queue()

        async def dialogue():
            for piece in (b"a", b"b"):
                yield piece
                equal(await replies.get(), piece)

        async def broken():
            yield b"a part"
            raise KeyError("upload")

        async with zhit.AsyncHit(**place) as hit:
            async for piece in hit.stream(dialogue()):
                replies.put_nowait(piece)
            with raises(KeyError):
                await hit.ask(broken())
            with raises(zhit.Lost, "interrupted"):
                await hit.ask("next")

    asyncio.run(page())


def test_signal_handlers_cancel_and_interrupt(places, address):
    def time_out(*_):
        raise TimeoutError("my limit")

    def alarm(handler):
        signal.signal(signal.SIGALRM, handler)
        signal.setitimer(signal.ITIMER_REAL, 0.002)

    with zhit.Hit(address) as hit, raises(zhit.Failed, code=125):
        hit.ask("wait", progress=lambda *_: alarm(lambda *_: hit.cancel()))
    with socket.create_server(("127.0.0.1", 0)) as silent, raises(TimeoutError, "my limit"):
        alarm(time_out)
        zhit.Hit(f"tls://127.0.0.1:{silent.getsockname()[1]}", ca=places["tls"]["ca"])


def test_a_listener_that_dies_causes_no_sigpipe(site):
    start_worker(site)
    place, listener = tls_place(site), site.processes[-1]
    with zhit.Hit(**place) as hit:
        hit.ask("first")

        def pieces():
            listener.kill()
            listener.wait()
            while True:
                yield bytes(1000)

        with raises(zhit.Lost):
            hit.ask(pieces())


@pytest.mark.parametrize("place", ["tcp", "tls"], indirect=True)
def test_a_large_request_that_waits_too_long_names_the_tcp_limit(place: dict) -> None:
    def shorten_limit(hit) -> None:
        hit._may_cancel = False  # Otherwise the request is not sent before the Hit has its slot.
        # Like the real limit, it must expire while the client waits. During a write, the ssl module of older Pythons drops the errno.
        hit._on_silence = lambda: hit.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 100)

    async def ask() -> None:
        async with zhit.AsyncHit(**place) as hit:
            shorten_limit(hit)
            await hit.ask(endless)

    endless = [bytes(100_000)] * 100_000
    with zhit.Hit(**place) as holder:
        holder.ask("first")
        with zhit.Hit(**place) as hit, raises(zhit.Lost, "no data for 60 s"):
            shorten_limit(hit)
            hit.ask(endless)
        with raises(zhit.Lost, "no data for 60 s"):
            asyncio.run(ask())


def test_wrong_arguments_are_named(address):
    for value in (-1, float("nan"), float("inf")):
        with raises(ValueError, "option wait"):
            zhit.Hit(address, wait=value)
    with raises(ValueError, "above 0, a timedelta, or text like '250ms'; the longest is '365d'"):
        zhit.Hit(address, timeout=float("inf"))
    with raises(TypeError, "option ttl"):
        zhit.AsyncHit(address, ttl=[1])
    with raises(ValueError, "HOST:PORT"):
        zhit.AsyncHit("tcp://127.0.0.1:65536")
    with raises(FileNotFoundError, "missing.pem"):
        zhit.AsyncHit("tls://127.0.0.1:1", ca="missing.pem")
    zhit.AsyncHit(address, "x" * 65536)
    with raises(ValueError, "65536"):
        zhit.AsyncHit(address, "x" * 65537)
    with zhit.Hit(address) as hit:
        with raises(TypeError, "cannot send int"):
            hit.ask(5)
        equal(hit.ask("next"), b"next")
    with raises(zhit.Lost, "closed", answered=1, may_have_run=1):
        hit.ask("late")


def test_errors_can_be_pickled():
    for error in (zhit.Failed(3, "why"), zhit.Busy("why", 4), zhit.Lost("why", 1, 2, 7)):
        equal(vars(pickle.loads(pickle.dumps(error))), vars(error))
