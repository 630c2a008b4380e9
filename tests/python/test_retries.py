"""After `Busy`, a stream is unread. A source that a failed request has read is refused until it is rewound."""

import asyncio
import contextlib
import gc
import io
import os
import socket
import struct
import sys
import weakref
from concurrent.futures import ThreadPoolExecutor

import pytest
import zhit
from support import equal, equal_bytes, raises

DATA = b"data" + os.urandom(1_000_000)

SERVER = """
import zhit

def answer(_, request):
    if request.startswith(b"fail"):
        raise ValueError("on purpose")
    return request

zhit.serve(lambda: None, answer)
"""

STORE = """
import os

class Store:
    def store(self, stream, fails=None):
        data = stream.read()
        if fails == "crash":
            os._exit(1)
        if fails:
            raise OSError("the disk is full")
        return len(data)
"""


class Copying:
    """Has a position, like the uploads of Django and Flask."""

    copy = b""

    def __init__(self, data):
        self.file = io.BytesIO(data)
        self.tell, self.seek = self.file.tell, self.file.seek

    def read(self, size=-1):
        self.copy += (piece := self.file.read(size))
        return piece


class AsyncFile:
    """Like a file of aiofiles."""

    def __init__(self, data):
        self.file = io.BytesIO(data)
        self.seek = self.file.seek

    async def read(self, size):
        return self.file.read(size)

    async def tell(self):
        return self.file.tell()


def pieces(data):
    yield data[:10]
    yield data[10:]


def built_in(data):
    return iter([data[:10], data[10:]])


async def async_pieces(data):
    for piece in pieces(data):
        yield piece


@pytest.fixture(scope="module")
def echo(shared_site):
    shared_site.worker("--pool", "echo", "--server", "--", sys.executable, shared_site.write("echo.py", SERVER))
    return shared_site.listener("--pool", "echo", "--wait", "60s")


@pytest.fixture(scope="module")
def busy(shared_site):
    return shared_site.listener("--pool", "unserved", "--wait", "20ms", address="busy.sock")


@pytest.fixture
def loop():
    """`asyncio.run` would close the asynchronous generators."""
    yield (loop := asyncio.new_event_loop())
    loop.run_until_complete(loop.shutdown_asyncgens())
    loop.close()


@pytest.fixture
def ask(loop):
    async def ask_async(address, source):
        async with zhit.AsyncHit(address) as hit:
            return await hit.ask(source)

    def ask(address, source, is_async=False):
        if is_async:
            return loop.run_until_complete(ask_async(address, source))
        with zhit.Hit(address) as hit:
            return hit.ask(source)

    return ask


SOURCES = [(Copying, False), (pieces, False), (built_in, False), (Copying, True), (AsyncFile, True), (async_pieces, True)]


@pytest.mark.parametrize(("create", "is_async"), SOURCES)
def test_a_retry_after_busy_sends_everything(ask, busy, echo, create, is_async):
    source = create(DATA)
    with raises(zhit.Busy):
        ask(busy, source, is_async)
    equal(getattr(source, "copy", b""), b"")
    equal_bytes(ask(echo, source, is_async), DATA)


@pytest.mark.parametrize(("create", "is_async"), SOURCES)
def test_a_stream_fails_over_from_a_busy_listener(ask, busy, echo, monkeypatch, create, is_async):
    monkeypatch.setattr(zhit.client, "_addresses", lambda _: [echo, busy])
    equal_bytes(ask("both", create(DATA), is_async), DATA)


@pytest.mark.parametrize(("create", "is_async"), SOURCES)
def test_a_source_that_a_failed_request_read_is_refused_until_it_is_rewound(ask, echo, create, is_async):
    source = create(b"fail" + DATA)
    with raises(zhit.Failed):
        ask(echo, source, is_async)
    for _ in range(2):
        with raises(ValueError, "a request that failed has read from it"):
            ask(echo, source, is_async)
    if hasattr(source, "seek"):
        source.seek(len(b"fail"))
        equal_bytes(ask(echo, source, is_async), DATA)


@pytest.mark.needs("module fastapi")
def test_an_upload_of_fastapi_is_refused_until_it_is_rewound(ask, echo, loop):
    from fastapi import UploadFile

    upload = UploadFile(io.BytesIO(b"fail" + DATA))
    with raises(zhit.Failed):
        ask(echo, upload, is_async=True)
    with raises(ValueError, "a request that failed has read from it"):
        ask(echo, upload, is_async=True)
    for _ in range(2):
        loop.run_until_complete(upload.seek(len(b"fail")))
        equal_bytes(ask(echo, upload, is_async=True), DATA)


@pytest.mark.needs("module fastapi")
def test_an_upload_that_rewinds_without_its_file_is_not_refused(ask, echo, loop):
    from fastapi import UploadFile

    class Cached(UploadFile):
        cache = None

        async def read(self, size=-1):
            self.cache = self.cache or io.BytesIO(self.file.read())
            return self.cache.read(size)

        async def seek(self, offset):
            self.cache.seek(offset)

    upload = Cached(io.BytesIO(b"fail" + DATA))
    with raises(zhit.Failed):
        ask(echo, upload, is_async=True)
    loop.run_until_complete(upload.seek(len(b"fail")))
    equal_bytes(ask(echo, upload, is_async=True), DATA)


def test_a_built_in_iterator_of_a_failed_request_is_freed_by_the_next_hit(ask, echo):
    file = io.BytesIO(b"fail")
    reference, source = weakref.ref(file), iter(file.read, b"")
    with contextlib.suppress(zhit.Failed):
        ask(echo, source)
    ask(echo, b"another Hit")
    with raises(ValueError, "a request that failed has read from it"):
        ask(echo, source)
    del file, source
    gc.collect()
    ask(echo, b"another Hit")
    assert reference() is None


def test_a_growing_file_may_be_sent_again_after_a_success(ask, echo, tmp_path):
    with open(tmp_path / "log", "wb", buffering=0) as log, open(tmp_path / "log", "rb") as tail:
        for line in b"one", b"", b"three":
            log.write(line)
            equal(ask(echo, tail), line)


@pytest.mark.modes("program", "children")
@pytest.mark.parametrize(("fails", "error"), [("crash", zhit.Lost), ("raise", OSError)])
def test_a_stream_argument_is_refused_after_a_failed_call(here, fails, error):
    here.write("store.py", STORE)
    with zhit.Pool("store:Store", wait=60) as pool:
        with raises(error):
            pool.call("store", zhit.Stream(file := io.BytesIO(DATA)), fails)
        with raises(ValueError, "a request that failed has read from it"):
            pool.call("store", zhit.Stream(file))
        with raises(ValueError, "a request that failed has read from it"):
            asyncio.run(pool.call_async("store", zhit.Stream(file)))
        file.seek(0)
        equal(pool.call("store", zhit.Stream(file)), len(DATA))


def frame(kind, payload=b""):
    return struct.pack(">cI", kind, len(payload)) + payload


def ending(code):
    return frame(b"X", struct.pack(">IQQ", code, 0, 0) + b"refused")


def play(server, steps):
    """Each step says what to expect, and what to send then."""
    connection, _ = server.accept()
    with connection, connection.makefile("rb") as received:
        for expected, answer in steps:
            equal(received.read(len(expected)), expected)
            connection.sendall(answer)
        equal(received.read(), b"")


KEEP = b"label=\tkeep\nlabel=\n"
ANNOUNCE, REQUEST = frame(b"H", KEEP + b"announce=1"), frame(b"D", b"tea") + frame(b"E")


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize(
    ("steps", "outcome"),
    [
        ([(ANNOUNCE, frame(b"G")), (REQUEST, ending(5))], zhit.Lost),
        ([(ANNOUNCE, frame(b"G") + ending(5))], zhit.Busy),
    ],
    ids=["busy-after-a-read", "busy-before-a-read"],
)
def test_busy_means_that_nothing_was_read(ask, steps, outcome, is_async):
    with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor() as threads:
        server.settimeout(60)
        played = threads.submit(play, server, steps)
        address, source = f"tcp://127.0.0.1:{server.getsockname()[1]}", io.BytesIO(b"tea")
        with raises(outcome):
            ask(address, source, is_async)
        played.result()
    equal(source.tell() == 0, outcome is zhit.Busy)
