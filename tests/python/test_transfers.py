"""Pages stream to and from a class with `zhit.Stream` and `zhit.Into`, in each kind of pool."""

import asyncio
import io
import itertools
import logging
import random
import tracemalloc
import types
import zlib

import pytest
import zhit
from pools import IN_PROCESS
from support import PATIENCE, equal, raises

pytestmark = pytest.mark.modes("program", "children", "in_process", "python39")

SOURCE = """
import logging, os

class Mirror:
    cuts = 0
    def mirror(self, stream, result=None):
        try:
            while piece := stream.read(100_000):
                yield piece
        except (ConnectionError, GeneratorExit):
            Mirror.cuts += 1
            raise
        return result
    def read(self, stream, size=-1):
        try:
            return stream.read(size)
        except ConnectionError:
            Mirror.cuts += 1
    def copy(self, stream, file):
        file.write(stream.read())
    def talk(self):
        for word in "ab":
            logging.getLogger("mirror").warning(word)
            yield word.encode() * 50_000
        raise KeyError("no more")
    def endless(self):
        while True:
            yield bytes(10_000)
    def count_cuts(self):
        return Mirror.cuts
    def interrupt(self, stream):
        raise KeyboardInterrupt
    def pid(self):
        return os.getpid()
    def crash(self, stream):
        os._exit(1)
"""
DATA = random.Random(1).randbytes(1_100_000)


def new_pool(site, mode, **more):
    site.write("mirror.py", SOURCE)
    return zhit.Pool("mirror:Mirror", in_process=mode in IN_PROCESS, wait=PATIENCE, timeout=PATIENCE, **more)


@pytest.fixture(scope="module")
def pool(shared_here, mode):
    with new_pool(shared_here, mode, logging=True) as pool:
        yield pool


def into(write):
    return zhit.Into(types.SimpleNamespace(write=write))


def fail(*_):
    raise OSError("broken file")


def reused_buffer():
    buffer = bytearray()
    for piece in (DATA[:5], b"", DATA[5:]):
        buffer[:] = piece
        yield buffer


def check_sources(pool):
    with pool.open() as page:
        for source, result in ((io.BytesIO(DATA), 1), (DATA, {2: (DATA,)}), (reused_buffer(), b'{"piece":1}\n')):
            equal(page.mirror(zhit.Into(file := io.BytesIO()), result=result, stream=zhit.Stream(source)), result)
            assert file.getvalue() == DATA
        equal(page.read(zhit.Stream(itertools.repeat(DATA)), 3), DATA[:3])
        equal(page.read(zhit.Stream([])), b"")
        equal(next(page.endless()), bytes(10_000))


def test_each_source_arrives_with_pickle(pool):
    check_sources(pool)


@pytest.mark.modes("program", "in_process", "python39")
def test_each_source_arrives_with_json(pool, shared_here, mode):
    with new_pool(shared_here, mode, pickle=False) as other:
        check_sources(other)


def test_the_page_needs_little_memory(pool):
    sums = [0, 0]

    def add(side, piece):
        sums[side] = zlib.crc32(piece, sums[side])
        return piece

    tracemalloc.start()
    try:
        pool.call("mirror", zhit.Stream(add(0, DATA[n : n + 100_000]) for n in range(300)), into(lambda piece: add(1, piece)))
        assert tracemalloc.get_traced_memory()[1] < 8_000_000
    finally:
        tracemalloc.stop()
    assert sums[0] == sums[1] != 0


def test_tasks_stream_in_turn_with_asynchronous_files(pool):
    class File(io.BytesIO):
        async def read(self, size):
            return super().read(size)

        async def write(self, piece):
            await asyncio.sleep(0)
            super().write(piece)

    async def pieces():
        for piece in reused_buffer():
            yield piece

    async def main():
        pairs = [(File(DATA), io.BytesIO()), (pieces(), File()), (io.BytesIO(DATA), File())]
        async with pool.open() as page:
            await asyncio.gather(*(page.mirror(zhit.Stream(source), zhit.Into(file)) for source, file in pairs))
        assert all(file.getvalue() == DATA for _, file in pairs)
        with raises(OSError, "broken file"):
            await pool.call_async("endless", into(fail))
        equal(await pool.call_async("read", zhit.Stream(File(b"a"))), b"a")

    asyncio.run(main())
    with raises(TypeError, "asynchronous file"):
        pool.call("talk", zhit.Into(File()))


def test_the_jobs_of_a_chunk_each_read_their_own_stream(pool):
    equal(list(pool.map("read", map(zhit.Stream, [b"a", b"b", b"c"]), chunksize=2)), [b"a", b"b", b"c"])


@pytest.mark.modes("program", "children")
def test_a_job_without_a_slot_leaves_its_stream_unread(pool):
    stream = zhit.Stream(io.BytesIO(b"abc"))
    with pool.open(), raises(zhit.Busy):
        pool.options(wait=0.01).call("read", stream)
    equal(pool.submit("read", stream).result(), b"abc")


def test_records_and_errors_arrive_beside_pieces(pool, caplog):
    with pool.open() as page, caplog.at_level(logging.WARNING):
        with raises(KeyError, "no more"):
            page.talk(out=zhit.Into(file := io.BytesIO()))
        equal((caplog.messages, file.getvalue()), (["a", "b"], b"a" * 50_000 + b"b" * 50_000))
        page.copy(zhit.Stream(b"abc"), file := io.BytesIO())
        equal(file.getvalue(), b"abc")


@pytest.mark.modes("program", "in_process", "python39")
def test_a_raw_file_may_take_a_part_of_each_piece(pool):
    class Raw(io.RawIOBase):
        def write(self, piece):
            return file.write(piece[:2])

    file = io.BytesIO()
    pool.call("mirror", zhit.Stream(b"abcde"), zhit.Into(Raw()))
    equal(file.getvalue(), b"abcde")


def test_a_broken_file_cuts_the_stream_and_the_server_stays(pool):
    before, arrived = pool.call("count_cuts"), []
    with raises(OSError, "broken file"):
        pool.call("mirror", zhit.Stream(iter(lambda: fail() if arrived else DATA, None)), into(arrived.append))
    with raises(OSError, "broken file"):
        pool.call("mirror", zhit.Stream(itertools.repeat(DATA)), into(fail))
    equal(pool.call("count_cuts"), before + 2)
    with raises(TypeError, "str as a piece"):
        pool.call("read", zhit.Stream([b"a", "b"]))


def test_a_page_goes_on_after_a_cancelled_download(pool):
    with (block := pool.open()) as page:
        with raises(zhit.Failed, "cancel"):
            page.endless(into(lambda _: block.cancel()))
        equal(page.read(zhit.Stream(b"a")), b"a")


@pytest.mark.modes("program", "children")
def test_a_keyboard_interrupt_fails_only_its_job(pool):
    pid = pool.call("pid")
    with raises(zhit.Failed, "KeyboardInterrupt"):
        pool.submit("interrupt", zhit.Stream(b"a")).result()
    equal(pool.call("pid"), pid)


@pytest.mark.modes("program", "children")
def test_a_deadline_or_a_crash_ends_an_endless_upload(pool):
    with raises(zhit.Lost):
        pool.call("crash", zhit.Stream(itertools.repeat(DATA)))
    with pytest.raises((zhit.Lost, zhit.Timeout), match=r"deadline of 300ms|0\.3 s"):  # zhit ends the Hit of an incomplete request.
        pool.options(timeout=0.3).call("read", zhit.Stream(itertools.repeat(b"x")))
    equal(pool.call("read", zhit.Stream(b"a")), b"a")


@pytest.mark.modes("program", "in_process", "python39")
def test_wrong_uses_are_refused(pool):
    for kind, wrong in itertools.product((zhit.Stream, zhit.Into), ("a.txt", io.StringIO(), None)):
        with raises(TypeError, "binary file"):
            kind(wrong)
    with raises(TypeError, "to a method"), pool.open(zhit.Stream(b"")):
        pass
    with pool.open() as page:
        for args in ([[zhit.Stream(b"")]], [zhit.Stream(b""), zhit.Stream(b"")], [into(fail), into(fail)]):
            with raises(TypeError, "at most one"):
                page.read(*args)
        page.read(stream := zhit.Stream(b"a"))
        with raises(ValueError, "serves one call"):
            page.read(stream)
