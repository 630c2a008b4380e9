"""`AsyncHit` and `Pool` read asynchronous sources in pieces, and release them when the call ends."""

import asyncio
import contextlib
import io
import json
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import pytest
import zhit
from support import PATIENCE, Site, equal, eventually, raises
from zhit import client

pytestmark = pytest.mark.modes("program", "python39")

SOURCE = """
import os

class Files:
    def size(self, stream):
        return len(stream.read())
    def early(self, stream):
        return len(stream.read(1))
    def crash(self, stream):
        stream.read(1)
        os._exit(1)
    def mirror(self, stream):
        while piece := stream.read1():
            yield piece
"""
SIZE = 1_000_000

Source = Callable[[bytes], Any]


@pytest.fixture(scope="module")
def address(shared_site: Site) -> str:
    shared_site.write("files.py", SOURCE)
    path = shared_site.folder / "files.sock"
    shared_site.start("zhit", "serve", "--listen", path, "--", sys.executable, "-m", "zhit.host", "files:Files", log="serve")
    eventually("the socket exists", path.exists)
    return str(path)


def first_line(method: str) -> bytes:
    return json.dumps({"method": method, "args": [{"$": "stream", "v": 0}], "accept": ["pieces"]}).encode() + b"\n"


async def with_hit(address: str, method: str, source: Source, wait: float = PATIENCE) -> int:
    hit = zhit.AsyncHit(address, wait=wait)
    try:
        return json.loads(await hit.ask(source(first_line(method) + bytes(SIZE if method == "size" else 1))))["value"]
    finally:
        hit._close()  # `close` would also release the source, and hide an `ask` that did not.


async def with_pool(address: str, method: str, source: Source) -> int:
    return await zhit.Pool(address=address, wait=PATIENCE).call_async(method, zhit.Stream(source(bytes(SIZE if method == "size" else 1))))


Call = Callable[..., Awaitable[int]]
each_client = pytest.mark.parametrize("call", [with_hit, with_pool])


def stream_reader(data: bytes) -> asyncio.StreamReader:
    reader = asyncio.StreamReader()
    reader.feed_data(data)
    reader.feed_eof()
    return reader


def upload_file(data: bytes) -> object:
    from fastapi import UploadFile

    return UploadFile(io.BytesIO(data))


class Whole:
    def __init__(self, data: bytes) -> None:
        self.data = data

    async def read(self, *, decode: bool = False) -> bytes:
        return self.data


class Part(Whole):
    """Has the interface of aiohttp's multipart files."""

    async def __aiter__(self) -> AsyncIterator[bytes]:
        yield await self.read()


class Padded:
    """Adds a byte if it is iterated, and forwards everything else."""

    def __init__(self, data: bytes) -> None:
        self.file = stream_reader(data)

    def __getattr__(self, name: str) -> object:
        return getattr(self.file, name)

    async def __aiter__(self) -> AsyncIterator[bytes]:
        yield await self.file.read() + b"!"


class PaddedReader(asyncio.StreamReader):
    """Adds a byte if it is iterated, and inherits everything else."""

    def __init__(self, data: bytes) -> None:
        super().__init__()
        self.feed_data(data)
        self.feed_eof()

    async def __anext__(self) -> bytes:
        if self.at_eof():
            raise StopAsyncIteration
        return await self.read() + b"!"


class OwnRead(Padded):
    async def read(self, size: int) -> bytes:
        return await self.file.read(size)


class OwnReader(PaddedReader):
    """Is its own iterator, and defines `read` too."""

    async def read(self, size: int = -1) -> bytes:
        return await super().read(size)


class Stalled:
    """An upload that stalls after its first piece. Its cancelled read awaits `cleanup`, and then returns another piece."""

    def __init__(self, cleanup: Callable[[], Awaitable[object]] = lambda: asyncio.sleep(0)) -> None:
        self.cleanup, self.has_stalled = cleanup, asyncio.Event()
        self.events: list[str] = []

    async def pieces(self, data: bytes) -> AsyncIterator[bytes]:
        yield data
        self.has_stalled.set()
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        await self.cleanup()
        self.events.append("read ended")
        yield b"late"
        self.events.append("read again")


@each_client
@pytest.mark.parametrize("source", [stream_reader, upload_file, Part, OwnRead])
def test_the_whole_source_arrives(address: str, call: Call, source: Source) -> None:
    equal(asyncio.run(call(address, "size", source)), SIZE)


@pytest.mark.parametrize(("call", "size"), [(with_hit, SIZE + 1), (with_pool, SIZE)])
@pytest.mark.parametrize("source", [Padded, PaddedReader])
def test_a_hit_iterates_over_a_wrapper_and_a_stream_reads_it(address: str, call: Call, size: int, source: Source) -> None:
    equal(asyncio.run(call(address, "size", source)), size)


@pytest.mark.parametrize(("wrapper", "size_with_aiter"), [(OwnRead, SIZE + 1), (OwnReader, SIZE)])
def test_a_generator_iterates_over_a_class_that_defines_read(address: str, wrapper: Any, size_with_aiter: int) -> None:
    equal(asyncio.run(with_hit(address, "size", lambda data: (piece async for piece in wrapper(data)))), SIZE + 1)
    equal(asyncio.run(with_hit(address, "size", lambda data: wrapper(data).__aiter__())), size_with_aiter)


@each_client
def test_a_source_without_pieces_is_refused(address: str, call: Call) -> None:
    with raises(TypeError, "accepts no size"):
        asyncio.run(call(address, "size", Whole))


@each_client
@pytest.mark.parametrize("method", ["early", "crash"])
def test_the_read_ends_before_the_call(address: str, call: Call, method: str) -> None:
    async def main() -> None:
        upload = Stalled()
        with raises(zhit.Lost) if method == "crash" else contextlib.nullcontext():
            await call(address, method, upload.pieces)
        equal(upload.events, ["read ended"])

    asyncio.run(main())


@each_client
def test_a_cancelled_call_frees_its_slot_before_the_read_ends(address: str, call: Call, monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        upload = Stalled(cleanup=lambda: with_pool(address, "size", stream_reader))
        task = asyncio.ensure_future(call(address, "size", upload.pieces))
        await upload.has_stalled.wait()
        task.cancel()
        await asyncio.wait([task])
        equal((task.cancelled(), upload.events), (True, ["read ended"]))

    monkeypatch.setattr(client, "RELEASE_SECONDS", PATIENCE)
    asyncio.run(main())


def test_a_read_that_never_ends_does_not_block_the_call(address: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        upload = Stalled(cleanup=asyncio.Event().wait)
        equal(await asyncio.wait_for(with_hit(address, "early", upload.pieces), PATIENCE), 1)

    monkeypatch.setattr(client, "RELEASE_SECONDS", 0.01)
    asyncio.run(main())


def test_close_ends_the_read_of_an_unfinished_stream(address: str) -> None:
    async def main() -> None:
        upload = Stalled()
        async with zhit.AsyncHit(address, wait=PATIENCE) as hit:
            reply = hit.stream(upload.pieces(first_line("mirror") + b"a"))
            await reply.__anext__()
        equal(upload.events, ["read ended"])

    asyncio.run(main())
