"""A `BytesIO` or `StringIO` that a call has changed is copied back. The same call on a local object gives the right result."""

# needs: python3

import asyncio
import contextlib
import gc
import io
import sys
import weakref
import zipfile

from pools import IN_PROCESS
from support import ROOT, equal, raises

sys.path.insert(0, str(ROOT / "python"))
import zhit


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

    def close(self):
        for file in self.kept:
            file.write(b"end")


@contextlib.contextmanager
def warnings(*texts):
    with contextlib.redirect_stderr(io.StringIO()) as stderr:
        yield
    lines = stderr.getvalue().splitlines()
    equal(
        [line.startswith("zhit: warning: ") and text in line for line, text in zip(lines, texts)] + lines[len(texts) :], [True] * len(texts)
    )


def outcome(call, name, make, data):
    file = make()
    try:
        result = call(name, file, data)
    except KeyError as error:
        result = error.args
    return result, file.getvalue(), file.tell(), file.write(data), file.getvalue()


async def awaited(name, *args):
    async with pool.open() as writer:
        return await getattr(writer, name)(*args)


gc.disable()  # So the cycle of `litter` outlives its call.
pool = zhit.Pool(Writer, in_process=IN_PROCESS, processes=2)
pool.start()
SAMPLES = [
    (lambda: io.BytesIO(b"old"), b"new"),
    (lambda: Upload(b"old"), b"large" * 50_000),
    (lambda: io.StringIO("old"), "n\u00e9w\ud800" * 10_000),
    (lambda: io.StringIO("a\nb", newline="\r\n"), "c\n"),
]
with warnings(), pool.open() as writer:
    for call in (
        lambda name, *args: getattr(writer, name)(*args),
        pool.call,
        lambda *args: pool.submit(*args).result(),
        lambda *args: asyncio.run(awaited(*args)),
    ):
        for name in "append", "patch", "cut", "fail":
            for sample in SAMPLES:
                equal(outcome(call, name, *sample), outcome(lambda name, *args: getattr(Writer(), name)(*args), name, *sample))

    writer.nested({"files": [file := io.BytesIO()]}, again=file)
    equal(file.getvalue(), b"ab")
    equal([writer.read(file := io.BytesIO(b"input")), file.tell()], [b"input", 0])
    for _ in range(2):
        writer.litter(file := io.BytesIO())
        equal(file.getvalue(), b"x")
    with pool.open(file := io.BytesIO(), b"first"):
        equal(file.getvalue(), b"first")
    pool.call(Writer.keep, file := io.BytesIO())  # A job ends with `close`.
    equal(file.getvalue(), b"end")

with warnings("keeps a copy of the BytesIO of keep()", "has closed its copy"), pool.open() as writer:
    for _ in range(2):
        writer.keep(io.BytesIO())
        writer.shut(io.BytesIO())

with warnings("BytesIO of open() in the pool of zipfile:ZipFile"):
    for _ in range(2):
        with zhit.Pool(zipfile.ZipFile, in_process=IN_PROCESS).open(io.BytesIO(), "w") as archive:
            archive.writestr("a", "b")

# A kept upload causes a warning only if the server changes it later.
with zipfile.ZipFile(upload := io.BytesIO(), "w") as archive:
    archive.writestr("a", "b")
archives = zhit.Pool(zipfile.ZipFile, in_process=IN_PROCESS)
with warnings(), archives.open(upload) as archive:
    equal(archive.read("a"), b"b")
with warnings("has changed its copy of the BytesIO of open()"), archives.open(upload, "a") as archive:
    archive.writestr("c", "d")
with warnings("has changed its copy of the BytesIO of keep()"), pool.open() as writer:
    writer.keep(upload)  # `close` writes.
    writer.note(upload)
    equal(writer.has_noted(), False)

with raises(TypeError, "BytesIO"):
    zhit.Pool(Writer, in_process=IN_PROCESS, pickle=False).call(Writer.read, io.BytesIO())
