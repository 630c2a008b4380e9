"""Real files judge `zhit.Stream` and `zhit.Into`: generated operations give the same bytes, or a clear error."""

import asyncio
import concurrent.futures
import contextlib
import functools
import importlib
import io
import itertools
import random
import socket
import tempfile
import types

import pytest
import zhit
from pools import IN_PROCESS
from support import PATIENCE, equal, raises

pytestmark = pytest.mark.modes("program", "children", "in_process")

CONCURRENT_WRITES = 200_000
SEEDS = 30
SIZES = [0, 1, 100, 4096, 65_535, 65_536, 65_537, 300_000]

SOURCE = """
import concurrent.futures, queue, threading

def results(file, operations):
    for name, size in operations:
        if name == "readinto":
            buffer = bytearray(size)
            yield bytes(buffer[: file.readinto(buffer)])
        else:
            yield getattr(file, name)(size)
        yield b"|"
    while piece := file.read1(1000):
        yield piece

def outcome(function):
    try:
        return function()
    except Exception as error:
        return error

class Files:
    def here(self, stream, operations):
        yield from results(stream, operations)
    def in_turn(self, stream, operations):
        steps = results(stream, operations)
        with concurrent.futures.ThreadPoolExecutor(2) as threads:
            while (piece := threads.submit(next, steps, None).result()) is not None:
                yield piece
    def beside(self, stream, operations):
        pipe = queue.Queue(8)
        threading.Thread(target=lambda: pipe.put(outcome(lambda: any(map(pipe.put, results(stream, operations))))), daemon=True).start()
        while type(piece := pipe.get()) is bytes:
            yield piece  # It ignores the error of its thread, as many programs do.
    def leave(self, stream):
        stream.read(1)
        Files.late = concurrent.futures.ThreadPoolExecutor(1).submit(outcome, stream.read)
    def late_read(self):
        return repr(Files.late.result())[:100]
    def zeros(self, pieces):
        yield from [bytes(65_536)] * pieces
"""


@pytest.fixture(scope="module")
def lib(shared_here):
    shared_here.write("real_files.py", SOURCE)
    return importlib.import_module("real_files")


@pytest.fixture(scope="module")
def pool(lib, mode):
    with zhit.Pool(lib.Files, in_process=mode in IN_PROCESS, wait=PATIENCE, timeout=PATIENCE) as pool:
        yield pool


class Short(io.RawIOBase):
    def __init__(self, file, dice):
        self.file, self.dice = file, dice

    def write(self, piece):
        return self.file.write(piece[: self.dice.choice([1, 999, 70_000])])


def decorated(write, result):
    return types.SimpleNamespace(write=functools.wraps(write)(lambda piece: result(write(piece))))


def spooled(file, dice):
    (sink := tempfile.SpooledTemporaryFile())._file = Short(file, dice)  # noqa: SIM115
    return sink


SINKS = {
    "buffered": lambda file, _: file,
    "raw": Short,
    "temporary": lambda file, dice: tempfile._TemporaryFileWrapper(Short(file, dice), "", delete=False),
    "spooled": spooled,
    "delegating": lambda file, dice: types.SimpleNamespace(write=Short(file, dice).write),
    "compressing": lambda file, _: types.SimpleNamespace(write=lambda piece: file.write(piece) // 3),
    "no count": lambda file, _: decorated(io.FileIO(file.fileno(), "w", closefd=False).write, lambda _: None),
}


def parts(data, dice, fails):
    at = 0
    while at < len(data):
        yield data[at : (at := at + dice.choice(SIZES))]
    if fails:
        raise OSError("broken source")


@pytest.mark.parametrize("method", ["here", "in_turn", "beside"])
def test_the_bytes_are_those_of_real_files(lib, pool, method, tmp_path):
    for seed in range(SEEDS):
        dice = random.Random(f"{method}{seed}")
        (tmp_path / "in").write_bytes(data := dice.randbytes(dice.choice(SIZES) * dice.randint(1, 3)))
        operations = [(dice.choice(["read", "readline", "readinto"]), dice.choice(SIZES)) for _ in range(dice.randrange(8))]
        with open(tmp_path / "in", "rb") as file:
            expected = b"".join(lib.results(file, operations))
        kind, fails = dice.choice(list(SINKS)), dice.random() < 0.15
        with open(tmp_path / "out", "wb") as file, raises(OSError, "broken source") if fails else contextlib.nullcontext():
            source, sink = parts(data, random.Random(seed), fails), SINKS[kind](file, dice)
            pool.call(method, zhit.Stream(source), operations, zhit.Into(sink))
        assert fails or (tmp_path / "out").read_bytes() == expected, (seed, kind)


@pytest.mark.modes("program")
def test_a_source_may_wait_for_the_pieces_of_a_thread(pool):
    async def main():
        arrived = asyncio.Queue()

        async def source():
            for _ in range(50):
                yield b"x"
                equal(await arrived.get(), b"x")

        await pool.call_async("beside", zhit.Stream(source()), [], zhit.Into(types.SimpleNamespace(write=arrived.put)))

    asyncio.run(main())


@pytest.mark.modes("program", "children")
def test_a_thread_that_outlives_its_call_gets_no_false_end(pool):
    with pool.open() as page:
        for _ in range(10):
            page.leave(zhit.Stream(itertools.repeat(b"x" * 1000)))
            assert "its call has ended" in page.late_read()


def test_an_asynchronous_wrapper_repeats_short_writes(pool):
    sink = decorated(Short(file := io.BytesIO(), random.Random(1)).write, lambda count: asyncio.sleep(0, count))
    asyncio.run(pool.call_async("zeros", 2, zhit.Into(sink)))
    assert file.getvalue() == bytes(2 * 65_536)
    with raises(TypeError, "asynchronous file"):
        pool.call("zeros", 1, zhit.Into(sink))


@pytest.mark.modes("program")
@pytest.mark.parametrize("drain", [False, True, None])
def test_a_writer_of_asyncio_waits_unless_told_not_to(pool, drain):
    pieces, sizes = 200, []

    async def main():
        (reader, other), (_, writer) = [await asyncio.open_connection(sock=each) for each in socket.socketpair()]

        async def read():
            for _ in range(pieces):
                await reader.readexactly(65_536)
                sizes.append(writer.transport.get_write_buffer_size())
                await asyncio.sleep(0)

        call = pool.call_async("zeros", pieces, zhit.Into(writer, drain=drain))
        await asyncio.gather(call, read()) if drain is not False else (await call, await read())
        writer.close()
        other.close()

    asyncio.run(main())
    equal(max(sizes) < 1 << 20, drain is not False)


@pytest.mark.modes("program")
def test_drain_needs_its_method_and_asyncio(pool):
    with raises(TypeError, "no method drain"):
        zhit.Into(io.BytesIO(), drain=True)
    with raises(TypeError, "call_async"):
        pool.call("zeros", 1, zhit.Into(types.SimpleNamespace(write=len, drain=None), drain=True))


def test_the_thread_that_reads_may_flush_while_another_one_writes():
    """Only a free-threaded Python can fail this test."""
    pieces = [number.to_bytes(4, "big") for number in range(CONCURRENT_WRITES)]
    ours, theirs = socket.socketpair()
    with ours, theirs, theirs.makefile("rb") as received, concurrent.futures.ThreadPoolExecutor(2) as threads:
        connection = zhit.server._Connection(ours)
        reply = threads.submit(received.read)
        writing = threads.submit(lambda: [connection.write(piece) for piece in pieces])
        while not writing.done():
            connection.flush()
        connection.flush()
        connection.close()
        writing.result()
        assert reply.result() == b"".join(pieces)
