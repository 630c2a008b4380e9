"""A class takes streams and sends pieces through zhit, in little memory. It never takes a cut stream for a whole one."""

import itertools
import json
import struct
import sys
import threading
import zlib
from array import array

import pytest
import zhit
from support import PATIENCE, equal, eventually, raises

SOURCE = """
import io, resource, shutil, sys

sys.modules["numpy"] = None

def note(text):
    with open("notes", "a") as notes:
        print(text, file=notes)

class Files:
    def __enter__(self):
        pass
    def __exit__(self, kind, *_):
        if getattr(self, "is_watched", False):
            note(f"exit {kind and issubclass(kind, ConnectionError)}")
    def lines(self, stream):
        start, rest = bytearray(2), io.BytesIO()
        stream.readinto(start)
        line = next(iter(stream))
        shutil.copyfileobj(stream, rest)
        return [start.decode(), line.decode(), rest.getvalue().decode(), stream.read().decode()]
    def mirror(self, stream):
        buffer = bytearray()
        while piece := stream.read1():
            buffer += piece
            yield buffer
            buffer.clear()
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    def stubborn(self, stream):
        self.is_watched = True
        note(stream.read(5).decode())
        for _ in range(2):
            try:
                note(f"whole {stream.read()}")
            except ConnectionError:
                note("cut")
    def keep(self, stream):
        self.kept = stream
    def read_kept(self):
        return self.kept.read()
    def echo(self, value, password="secret"):
        return value
    def show(self, value):
        return repr(value)
"""
STREAM = {"$": "stream", "v": 0}
BLOCK, BLOCKS = bytes(range(256)) * 4096, 150


def line(method, *args, **more):
    return json.dumps({"method": method, "args": args, **more}).encode() + b"\n"


def pieces_of(reply, last_line):
    """Yields the bytes of the pieces as they arrive, and adds the line after them to a dict."""
    rest, missing = b"", 0
    for data in reply:
        rest += data
        while rest and (missing or b"\n" in rest):
            if missing:
                part, rest = rest[:missing], rest[missing:]
                missing -= len(part)
                yield part
            else:
                text, rest = rest.split(b"\n", 1)
                last_line.update(json.loads(text))
                missing = last_line.pop("piece", 0)


def notes(site):
    path = site.folder / "notes"
    return path.read_text().splitlines() if path.exists() else []


def expect_cut(site):
    eventually("the instance is closed", lambda: any(note.startswith("exit") for note in notes(site)))
    equal(notes(site), ["begun", "cut", "cut", "exit True"])
    (site.folder / "notes").unlink()


def upload(site, then):
    yield line("stubborn", STREAM, last=True) + b"begun"
    eventually("the method has begun", lambda: notes(site))
    yield from then


def broken_source():
    yield b"more"
    raise KeyError("broken source")


@pytest.fixture(scope="module")
def address(shared_site):
    shared_site.write("files.py", SOURCE)
    shared_site.worker("--processes", "1", "--server", "--", sys.executable, "-m", "zhit.host", "files:Files")
    return shared_site.listener("--wait", "30s")


@pytest.fixture
def hit(address):
    with zhit.Hit(address) as hit:
        yield hit


def test_a_stream_is_a_file(hit):
    equal(json.loads(hit.ask([line("lines", STREAM), b"a", b"bc", b"\nd\n", b"e"])), {"value": ["ab", "c\n", "d\ne", ""]})


def test_a_stream_that_outlives_its_call_gets_no_bytes_of_later_requests(hit):
    hit.ask([line("keep", STREAM), b"abc"])
    assert "its call has ended" in json.loads(hit.ask(line("read_kept")))["error"]["message"]


def test_the_list_of_methods_hides_default_values(hit):
    signatures = json.loads(hit.ask('{"do":"list"}\n'))["value"]
    equal(signatures[:2], ["echo(value, password=...)", "keep(stream)"])


def test_pieces_arrive_while_the_stream_is_open_and_need_little_memory(hit):
    has_arrived = threading.Event()

    def blocks():
        yield line("mirror", STREAM, accept=["pieces"])
        yield from itertools.repeat(BLOCK, BLOCKS - 1)
        assert has_arrived.wait(PATIENCE)
        yield BLOCK

    result, got, expected = {}, 0, 0
    for piece in pieces_of(hit.stream(blocks()), result):
        has_arrived.set()
        got = zlib.crc32(piece, got)
    for _ in range(BLOCKS):
        expected = zlib.crc32(BLOCK, expected)
    equal(got, expected)
    assert result["value"] < 80_000, f"the server has needed {result['value']} KiB"


def test_a_broken_source_cuts_the_stream(shared_site, address):
    with zhit.Hit(address) as hit, raises(KeyError, "broken source"):
        hit.ask(upload(shared_site, broken_source()))
    expect_cut(shared_site)


def test_the_deadline_cuts_an_endless_upload(shared_site, address):
    with zhit.Hit(address, timeout=1) as hit, raises(zhit.Error):
        hit.ask(upload(shared_site, itertools.repeat(b"x")))
    expect_cut(shared_site)


def test_an_array_keeps_its_type_in_json_without_numpy(address):
    with zhit.Pool("files:Files", address=address).open() as files:
        arrays = [array("d"), *(array(typecode, [1, 127]) for typecode in "bBhHiIlLqQfd")]
        equal(repr(files.echo(arrays)), repr(arrays))


def test_only_arrays_of_dotnet_and_java_may_arrive_without_numpy(hit):
    """A numpy array of a page in Python must not change its type."""
    doubles = {"$": "ndarray", "v": 0, "dtype": "<f8", "shape": [1]}

    def show(marker, **more):
        return json.loads(hit.ask(line("show", marker, buffers=[8], **more) + struct.pack("<d", 0.5)))

    equal(show(doubles, accept=["ndarray"]), {"value": "array('d', [0.5])"})
    assert "numpy is not installed" in show(doubles)["error"]["message"]
    assert "numpy is not installed" in show({**doubles, "shape": [1, 1]}, accept=["ndarray"])["error"]["message"]
