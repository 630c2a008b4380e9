"""A `BytesIO` or `StringIO` that a call has changed is copied back. The same call on a local object gives the right result."""

import asyncio
import contextlib
import gc
import io
import weakref
import zipfile
from collections.abc import Iterator
from typing import Any

import pytest
import zhit
from pools import IN_PROCESS
from support import equal, raises

pytestmark = pytest.mark.modes("in_process", "python39", "python314", "program")
with_children_too = pytest.mark.modes("in_process", "python39", "python314", "program", "children")


class Upload(io.BytesIO):
    pass


class Writer:
    def __init__(self, file=None, data=None):
        self.kept = []
        if file:
            file.write(data)

    def append(self, file, data):
        file.seek(0, io.SEEK_END)
        file.write(data)
        return [data, data * 2]

    def patch(self, file, data):
        file.seek(1)
        file.write(data[:1])
        file.seek(0)

    def cut(self, file, data):
        file.truncate(1)

    def fail(self, file, data):
        file.write(data)
        raise KeyError(data)

    def nested(self, options, again):
        options["files"][0].write(b"a")
        again.write(b"b")

    def read(self, file):
        return file.read()

    def litter(self, file):
        cycle = [file]
        cycle.append(cycle)
        file.write(b"x")

    def keep(self, file):
        self.kept.append(file)

    def note(self, file):
        self.noted = weakref.ref(file)

    def has_noted(self):
        return self.noted() is not None

    def shut(self, file):
        with file:
            file.write(b"x")

    def use_kept(self, *steps):
        file = self.kept.pop()
        for name, *args in steps:
            getattr(file, name)(*args)

    def close(self):
        for file in self.kept:
            file.write(b"end")


@contextlib.contextmanager
def silence() -> Iterator[None]:
    with contextlib.redirect_stderr(io.StringIO()) as stderr:
        yield
    equal(stderr.getvalue(), "")


def outcome(call, name, make, data):
    file = make()
    try:
        result = call(name, file, data)
    except KeyError as error:
        result = error.args
    return result, file.getvalue(), file.tell(), file.write(data), file.getvalue()


async def awaited(pool, name, *args):
    async with pool.open() as writer:
        return await getattr(writer, name)(*args)


SAMPLES = [
    (lambda: io.BytesIO(b"old"), b"new"),
    (lambda: Upload(b"old"), b"large" * 50_000),
    (lambda: io.StringIO("old"), "n\u00e9w\ud800" * 10_000),
    (lambda: io.StringIO("a\nb", newline="\r\n"), "c\n"),
]


@pytest.fixture(scope="module")
def pool(shared_here, mode):
    with zhit.Pool(Writer, in_process=mode in IN_PROCESS, processes=2) as pool:
        yield pool


@pytest.fixture(scope="module")
def archives(shared_here, mode):
    with zhit.Pool(zipfile.ZipFile, in_process=mode in IN_PROCESS) as pool:
        yield pool


@pytest.fixture
def upload():
    with zipfile.ZipFile(upload := io.BytesIO(), "w") as archive:
        archive.writestr("a", "b")
    return upload


@pytest.mark.parametrize("way", ["page", "call", "submit", "asyncio"])
@pytest.mark.parametrize("name", ["append", "patch", "cut", "fail"])
@with_children_too
def test_a_changed_file_is_copied_back(pool, way, name):
    with silence(), pool.open() as writer:
        call = {
            "page": lambda name, *args: getattr(writer, name)(*args),
            "call": pool.call,
            "submit": lambda *args: pool.submit(*args).result(),
            "asyncio": lambda *args: asyncio.run(awaited(pool, *args)),
        }[way]
        for sample in SAMPLES:
            equal(outcome(call, name, *sample), outcome(lambda name, *args: getattr(Writer(), name)(*args), name, *sample))


def test_a_file_that_is_passed_twice_is_one_file(pool):
    with silence(), pool.open() as writer:
        writer.nested({"files": [file := io.BytesIO()]}, again=file)
        equal(file.getvalue(), b"ab")


def test_reading_does_not_move_the_position(pool):
    with silence(), pool.open() as writer:
        equal([writer.read(file := io.BytesIO(b"input")), file.tell()], [b"input", 0])


def test_garbage_does_not_count_as_a_kept_file(pool, request):
    request.addfinalizer(gc.enable)
    gc.disable()  # So the cycle of `litter` outlives its call.
    with silence(), pool.open() as writer:
        for _ in range(2):
            writer.litter(file := io.BytesIO())
            equal(file.getvalue(), b"x")


def test_the_constructor_changes_a_file(pool):
    with silence(), pool.open(file := io.BytesIO(), b"first"):
        equal(file.getvalue(), b"first")


@with_children_too
def test_the_end_of_a_job_changes_a_file(pool):
    with silence():
        pool.call(Writer.keep, file := io.BytesIO())  # A job ends with `close`.
        equal(file.getvalue(), b"end")


def test_an_empty_file_that_the_server_closes_is_closed(pool: Any) -> None:
    with silence():
        pool.call(Writer.shut, file := io.BytesIO())
    assert file.closed


@pytest.mark.parametrize(
    ("kind", "content", "steps"),
    [
        (io.BytesIO, b"", [("write", b"late")]),
        (io.BytesIO, b"same size", [("write", b"S")]),
        (io.BytesIO, b"", [("write", b"late"), ("close",)]),
        (io.StringIO, "", [("write", "late")]),
        (io.StringIO, "old", [("truncate", 1)]),
    ],
)
def test_the_call_that_changes_a_kept_file_raises(pool: Any, kind: type, content: object, steps: list[Any]) -> None:
    with silence(), pool.open() as writer:
        writer.keep(kind(content))
        with raises(TypeError, "cannot copy back the file of keep()"):
            writer.use_kept(*steps)
        equal(writer.read(kind(content)), content)


@pytest.mark.parametrize("file", [io.BytesIO(b"upload"), io.StringIO("upload")], ids=["bytes", "text"])
def test_a_kept_upload_may_be_read_and_closed(pool: Any, file: io.IOBase) -> None:
    with silence(), pool.open() as writer:
        writer.keep(file)
        writer.use_kept(("read",), ("close",))
        writer.keep(io.BytesIO())
        writer.use_kept()


def test_an_archive_can_be_read_but_not_written_after_its_call(archives: Any, upload: io.BytesIO) -> None:
    with silence(), archives.open(upload) as archive:
        equal(archive.read("a"), b"b")
    for file, mode in (upload, "a"), (io.BytesIO(), "w"):
        with raises(TypeError, "the file of open() in the pool of zipfile:ZipFile"), archives.open(file, mode) as archive:
            archive.writestr("c", "d")


@with_children_too
def test_an_upload_is_watched_until_close_but_not_kept_alive(pool, upload):
    with raises(TypeError, "the file of keep()"), pool.open() as writer:
        writer.keep(upload)  # `close` writes.
        writer.note(upload)
        equal(writer.has_noted(), False)


def test_a_change_during_close_does_not_hide_the_error_of_the_block(pool: Any) -> None:
    with raises(KeyError), pool.open() as writer:
        writer.keep(io.BytesIO())
        raise KeyError


@pytest.mark.modes("in_process", "python39", "python314")
def test_json_refuses_a_file():
    with raises(TypeError, "BytesIO"):
        zhit.Pool(Writer, in_process=True, pickle=False).call(Writer.read, io.BytesIO())
