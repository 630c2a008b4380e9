"""The parser of frames, and what Hits, links and jobs do with options, buffers, threads, signals and forks. The test plays the listener."""

import asyncio
import contextlib
import errno
import itertools
import random
import signal
import socket
import struct
import sys
import tempfile
import textwrap
import threading
import tracemalloc
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import pytest
import zhit
from common import frame, passes_with_mock
from support import PATIENCE, equal
from zhit import client
from zhit._caller import places
from zhit._caller.links import AsyncHitLink, HitLink
from zhit._wire.messages import unpack

LARGE = 16 << 20  # More than the buffers of a socket hold.


REPLY = frame(b"E", b'{"value":1}\n')
FAILURE = frame(b"F", struct.pack(">I", 125) + b"cancelled")
BUSY = frame(b"X", struct.pack(">IQQ", 5, 0, 0) + b"no slot")


def read_frame(stream):
    kind, size = struct.unpack(">cI", stream.read(5))
    return kind, stream.read(size)


def read_request(stream):
    request, kind = b"", b"D"
    while kind == b"D":
        kind, payload = read_frame(stream)
        assert kind in b"DE", kind
        request += payload
    return request


@contextlib.contextmanager
def listener(family, play):
    """Yields an address. `play(stream, send)` serves its first connection on another thread."""

    def serve():
        connection, _ = server.accept()
        connection.settimeout(PATIENCE)
        with connection, connection.makefile("rb") as stream:
            if stream.peek(1)[:1] == b"H" and b"announce=1" in read_frame(stream)[1]:
                connection.sendall(frame(b"G", b""))
            play(stream, connection.sendall)

    with tempfile.TemporaryDirectory() as folder:
        place = ("127.0.0.1", 0) if family == socket.AF_INET else f"{folder}/page.sock"
        with socket.create_server(place, family=family) as server, ThreadPoolExecutor() as threads:
            server.settimeout(PATIENCE)
            served = threads.submit(serve)
            yield f"tcp://127.0.0.1:{server.getsockname()[1]}" if family == socket.AF_INET else place
            served.result()


def ask(address, request):
    with zhit.Hit(address) as hit:
        return hit.ask(request)


def exchange(address, request):
    with HitLink(address) as link:
        return link.exchange([b"start", memoryview(request)])


def ask_async(address, request):
    async def page():
        async with zhit.AsyncHit(address) as hit:
            return await hit.ask(request)

    return asyncio.run(page())


def exchange_async(address, request):
    async def page():
        async with AsyncHitLink(address) as link:
            return await link.exchange([b"start", memoryview(request)])

    return asyncio.run(page())


@pytest.fixture(params=[socket.AF_UNIX, socket.AF_INET], ids=["unix", "tcp"])
def family(request):
    return request.param


@pytest.fixture(autouse=True)
def restore_handlers():
    handlers = {number: signal.getsignal(number) for number in (signal.SIGUSR1, signal.SIGUSR2)}
    yield
    for number, handler in handlers.items():
        signal.signal(number, handler)


def test_any_split_gives_the_same_frames():
    for seed in range(300):
        rng = random.Random(seed)
        frames = []
        for _ in range(rng.randrange(8)):
            kind = rng.choice([b"D", b"D", b"E", b"F", b"K", b"P", b"X", b"?"])
            sizes = [0, 1, 4, 5, 6, 40] + ([4096, 4097, 65536] + [65537, 200_000] * (kind in b"DE")) * (seed % 2)
            frames.append((kind, rng.randbytes(rng.choice(sizes))))
        data = b"".join(itertools.starmap(frame, frames))
        if seed % 3 == 0:
            head = struct.pack(">cI", *rng.choice([(b"P", 65537), (b"D", 1 << 31)]))
            data += head + REPLY
            frames.append((client._INVALID, head))
        parser, at = client._Parser(), 0
        while at < len(data):
            size = rng.choice([1, 2, 5, 6, 50] + [5000, 300_000] * (seed % 2))
            parser.feed(data[at : at + size])
            at += size
        got, body, held, pieces = [], b"", bytearray(), []
        for kind, payload in parser.events:
            body += payload
            if kind in (client._PART, b"D", b"E"):
                pieces += client._regroup(held, payload, kind != client._PART)
            if kind != client._PART:
                got.append((kind, body))
                body = b""
        assert got[: len(frames)] == frames and all(kind == client._INVALID for kind, _ in got[len(frames) :]), seed
        bodies = [payload for kind, payload in frames if kind in (b"D", b"E")]
        assert pieces == [body[at : at + 65536] for body in bodies for at in range(0, len(body), 65536)], seed


def test_any_parts_give_the_same_request():
    for seed in range(100):
        rng = random.Random(seed)
        parts = [rng.randbytes(rng.choice([0, 1, 30_000, 65_531, 65_532, 100_000])) for _ in range(rng.randrange(6))]
        parser = client._Parser()
        parser.feed(b"".join(client._take_frames(list(parts))))
        kinds, payloads = zip(*parser.events)
        assert kinds == (b"D",) * (len(kinds) - 1) + (b"E",) and b"".join(payloads) == b"".join(parts), seed


@pytest.mark.parametrize("call", [ask, exchange, ask_async, exchange_async])
def test_a_buffer_is_free_after_each_end(family, call):
    def replies(stream, send):
        read_request(stream)
        send(REPLY)

    def fails_early(stream, send):
        send(FAILURE)
        read_request(stream)

    def disconnects(stream, _):
        stream.read(1)

    for play, expected in (replies, None), (fails_early, zhit.Failed), (disconnects, zhit.Lost):
        data, kept = bytearray(LARGE // 2), None
        with listener(family, play) as address:
            try:
                call(address, data)
            except zhit.Error as error:
                kept = error
        equal(kept and type(kept), expected)
        data.clear()


def test_the_error_of_a_handler_reaches_the_page(family):
    def plain(*_):
        raise error

    def deletes_its_arguments(number, interrupted):
        del number, interrupted
        raise error

    def uninstalls_itself(number, _):
        signal.signal(number, signal.SIG_IGN)
        raise error

    def interrupt(stream, _):
        stream.read(1)
        while not caught.is_set():  # Python misses a signal that arrives just before a blocking call.
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1 if not is_sent.is_set() else signal.SIGUSR2)
            is_sent.set()
            caught.wait(0.05)

    signal.signal(signal.SIGUSR2, lambda *_: None)
    cases = (plain, errno.ETIME), (deletes_its_arguments, errno.ECONNRESET), (uninstalls_itself, errno.EAGAIN)
    for call, size, (handler, code) in itertools.product((ask, exchange), (1, LARGE), cases):
        error, data, caught, is_sent = OSError(code, "my limit"), bytearray(size), threading.Event(), threading.Event()
        signal.signal(signal.SIGUSR1, handler)
        with listener(family, interrupt) as address:
            try:
                call(address, data)
                raise AssertionError("no error")
            except OSError as got:
                assert got is error, got
            finally:
                caught.set()
        if size == LARGE:
            data.clear()


def test_only_a_handler_interrupts_connecting(monkeypatch):
    def handler(*_):
        raise error

    def wrapper(*_, **__):
        action()
        raise socket.gaierror(socket.EAI_NONAME, "unknown name")

    monkeypatch.setattr(socket, "getaddrinfo", wrapper)
    signal.signal(signal.SIGUSR1, handler)
    error, address = ConnectionResetError(errno.ECONNRESET, "my limit"), "tcp://127.0.0.1:1"
    for connect in (lambda: places._connect(address, ""), lambda: asyncio.run(places._connect_async(address, ""))):
        for action, expected in ((int, zhit.Busy), (lambda: signal.raise_signal(signal.SIGUSR1), ConnectionResetError)):
            with contextlib.suppress(expected):
                connect()
                raise AssertionError("no error")


def test_cancel_follows_a_long_request(family):
    data = random.Random(1).randbytes(LARGE)

    def play(stream, send):
        stream.peek(1)
        cancel()
        assert read_request(stream) == data
        equal(read_frame(stream), (b"C", struct.pack(">Q", 1)))
        send(FAILURE)
        assert read_request(stream) == data
        send(frame(b"P", struct.pack(">QQ", 1, 2) + b"half"))
        equal(read_frame(stream), (b"C", struct.pack(">Q", 2)))
        send(REPLY)

    def progress(*report):
        equal(report, (1, 2, "half"))
        link.cancel()

    with listener(family, play) as address, HitLink(address) as link:
        cancel = link.cancel
        with contextlib.suppress(zhit.Failed):
            link.exchange([data])
            raise AssertionError("no error")
        equal(unpack(link.exchange([data], progress)), {"value": 1})

    async def page():
        async with link:
            with contextlib.suppress(zhit.Failed):
                await link.exchange([data])
                raise AssertionError("no error")
            equal(unpack(await link.exchange([data], progress)), {"value": 1})

    async def cancel_in_task():
        link.cancel()

    with listener(family, play) as address, contextlib.closing(asyncio.new_event_loop()) as loop:
        link, cancel = AsyncHitLink(address), lambda: asyncio.run_coroutine_threadsafe(cancel_in_task(), loop).result()
        loop.run_until_complete(page())


def test_a_call_that_waits_copies_only_what_can_change(family):
    async def page():
        fixed, changed = bytes(LARGE), threading.Event()

        def play(stream, send):
            changed.wait(PATIENCE)
            for _ in range(2):
                assert read_request(stream) == b"a" * LARGE + fixed * 2
                send(REPLY)

        with listener(family, play) as address:
            async with AsyncHitLink(address) as link:
                data = bytearray(b"a" * LARGE)
                tracemalloc.start()
                # The first call waits for the socket, and the second one for its turn.
                calls = asyncio.gather(*(link.exchange([memoryview(data), fixed, memoryview(fixed)]) for _ in range(2)))
                await asyncio.sleep(0)
                peak = tracemalloc.get_traced_memory()[1]
                tracemalloc.stop()
                data[-1] = 0
                data.clear()
                changed.set()
                await calls
        assert peak < 2.1 * LARGE, peak

    asyncio.run(page())


def test_a_socket_stays_registered_only_between_calls_that_follow_at_once(family):
    def play(stream, send):
        while stream.peek(1):
            read_request(stream)
            send(REPLY)

    async def page(address):
        loop = asyncio.get_running_loop()
        with mock.patch.object(loop, "add_reader", wraps=loop.add_reader) as add_reader:
            async with AsyncHitLink(address) as link:
                descriptor = link.socket.fileno()
                for _ in range(20):
                    await link.exchange(b"call")
                assert add_reader.call_count < 10  # The registration ends once a second.
                await asyncio.sleep(0)
                assert not loop.remove_reader(descriptor)
                await link.exchange(b"call")
            assert not loop.remove_reader(descriptor)

    with listener(family, play) as address:
        asyncio.run(page(address))


def upload(address, request):
    zhit.Pool(address=address).call("store", zhit.Stream(request))


def upload_async(address, request):
    async def pieces():
        yield request

    asyncio.run(zhit.Pool(address=address).call_async("store", zhit.Stream(pieces())))


@pytest.mark.parametrize("call", [ask, ask_async, upload, upload_async])
def test_bytes_are_uploaded_without_a_copy(family, call, monkeypatch):
    data, shared, send_now = random.Random(1).randbytes(LARGE // 4 + 1), [], socket.socket.send

    def play(stream, send):
        while not read_request(stream).endswith(data):  # A job opens its instance first.
            send(REPLY)
        send(REPLY)

    def send(connection, part, *flags):
        sent = send_now(connection, part, *flags)
        shared.append(sent * (memoryview(part).obj is data))
        return sent

    monkeypatch.setattr(socket.socket, "send", send)
    with listener(family, play) as address:
        call(address, data)
    assert sum(shared) >= len(data) - 1, sum(shared)  # A short rest is copied.


@pytest.mark.parametrize("call", [exchange, exchange_async])
def test_the_next_listener_gets_the_whole_request(family, call):
    def play(stream, send):
        assert read_request(stream) == b"start" + data
        send(next(answers))

    data, answers = bytearray(b"a" * 1_000_000), iter((BUSY, REPLY))
    with listener(family, play) as first, listener(family, play) as second:
        equal(unpack(call(f"{first},{second}", data)), {"value": 1})
    data.clear()


def tries_again(address, cause, text):
    """A listener refuses a job in this way, and its second attempt in another."""
    refusals = [(cause, text), (b"other", "second")]

    def refuse():
        for word, reason in refusals:
            with listener.accept()[0] as page:
                if not page.recv(1):
                    return
                page.sendall((frame(b"B", word) if word else b"") + frame(b"X", struct.pack(">IQQ", 5, 0, 0) + reason.encode()))
                while page.recv(1000):
                    pass

    with socket.socket(socket.AF_UNIX) as listener, socket.socket(socket.AF_UNIX) as last:
        listener.bind(address)
        listener.listen()
        thread = threading.Thread(target=refuse, daemon=True)
        thread.start()
        error = zhit.Pool("lib:Lib", address=address).submit("work").exception(PATIENCE)
        last.connect(address)
        last.close()
        thread.join(PATIENCE)
    equal(type(error), zhit.Busy)
    return error.reason == "second"


@pytest.mark.parametrize(
    ("cause", "text", "expected"),
    [
        (b"full", "any text", True),
        (b"starting", "any text", True),
        (b"other", "the broker's queue is full", False),
        (b"of a later release", "the broker's queue is full", False),
        (None, "no worker serves pool a on this host", False),
    ],
)
def test_the_cause_decides_whether_a_job_tries_again(site, cause, text, expected):
    equal(tries_again(str(site.folder / "page.sock"), cause, text), expected)


PAGE = '''
import array, os, signal, sys, zhit
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

ADDRESS = sys.argv[1]

def fails(kind, function, *arguments, **named):
    try:
        function(*arguments, **named)
    except kind:
        return True
    return False

def options(*text, **named):
    with zhit.Hit(ADDRESS, *text, **named) as hit:
        return hit.ask("options").decode()

def fork(check):
    """Starts a child. Returns a function that waits for it, and returns the result of its check."""
    child = os.fork()
    if not child:
        os._exit(0 if check() else 1)
    return lambda: os.waitpid(child, 0)[1] == 0

def time_out(*_):
    raise TimeoutError
'''


def page_passes(site, code):
    """The page is a process of its own, because it forks and gets signals, and its stderr must stay empty."""
    passes_with_mock(site, sys.executable, site.write("page.py", f"{PAGE}{textwrap.dedent(code)}print('done')"))


def test_options_are_clean(site):
    code = r"""
        assert options(label="/x\nttl=1h\r\0\x85") == "label=/x ttl=1h   "
        assert options(label="ab" + "€" * 100_000) == "label=ab" + "€" * 84
        assert options(label="\udcff") == "label=?"
        text = options(pool="p", ttl=timedelta(minutes=1), hit="k", wait=0, timeout="2s")
        assert text == "pool=p\nttl=60000ms\nhit=k\nwait=0ms\ntimeout=2s"
        assert options("pool=p\nttl=1m", wait=0.25) == "pool=p\nttl=1m\nwait=250ms"
        for name in ("pool", "ttl", "hit", "wait", "timeout"):
            assert fails(ValueError, options, **{name: "1s\nttl=1h"})
    """
    page_passes(site, code)


def test_buffers_are_sent_whole(site):
    code = """
        with zhit.Hit(ADDRESS) as hit:
            for count in (0, 100, 30_000):
                numbers = array.array("d", range(count))
                for buffer in (numbers, memoryview(numbers), memoryview(numbers)[::2]):
                    assert hit.ask(buffer) == buffer.tobytes()
                    assert hit.ask([buffer, b"end"]) == buffer.tobytes() + b"end"
            assert hit.ask(memoryview(b"abcdef").cast("B", (2, 3))) == b"abcdef"
    """
    page_passes(site, code)


def test_each_thread_gets_its_own_reply(site):
    code = """
        with zhit.Hit(ADDRESS) as hit:
            requests = [str(number).encode() * 30_000 for number in range(100)]
            assert list(ThreadPoolExecutor(4).map(hit.ask, requests)) == requests
    """
    page_passes(site, code)


def test_an_interrupted_call_ends_the_hit(site):
    code = """
        with zhit.Hit(ADDRESS) as hit:
            signal.signal(signal.SIGUSR1, time_out)
            assert fails(TimeoutError, hit.ask, f"signal {os.getpid()}")
            assert fails(zhit.Lost, hit.ask, "next")
    """
    page_passes(site, code)


def test_a_child_that_asks_first_owns_the_hit(site):
    code = """
        with zhit.Hit(ADDRESS) as hit:
            assert fork(lambda: True)()
            assert hit.ask("parent") == b"parent"
            assert fork(lambda: hit.ask("only") + hit.ask("user") == b"onlyuser")()
            assert fork(lambda: fails(zhit.Lost, hit.ask, "second child"))()
            assert fails(zhit.Lost, hit.ask, "parent")
    """
    page_passes(site, code)


def test_a_parent_that_asks_first_keeps_the_hit(site):
    code = """
        with zhit.Hit(ADDRESS) as hit:
            reader, writer = os.pipe()
            late_child = fork(lambda: os.read(reader, 1) and fails(zhit.Lost, hit.ask, "child"))
            assert hit.ask("first") == b"first"
            os.write(writer, b".")
            assert late_child()
            assert hit.ask("second") == b"second"
    """
    page_passes(site, code)
