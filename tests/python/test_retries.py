"""After `Busy`, a raw request rewinds a plain file. Sending any other used source again gives a warning."""

import asyncio
import gzip
import io
import os
import sys
import tempfile

import pytest
import zhit
from support import equal, equal_bytes, raises
from zhit import client

DATA = os.urandom(1_000_000)


class Forwarding:
    """Like the uploads of Django and Flask."""

    def __init__(self, file):
        self.file = file

    def __getattr__(self, name):
        return getattr(self.file, name)


class Copying(Forwarding):
    copy = b""

    def read(self, size=-1):
        self.copy += (piece := self.file.read(size))
        return piece


class Live:
    def __init__(self):
        self.read = lambda size: bytes(size)


async def feed():
    while True:
        yield DATA


@pytest.fixture(scope="module")
def busy(shared_site):
    return str(shared_site.folder / shared_site.listener("--wait", "20ms"))


@pytest.fixture(autouse=True)
def no_earlier_warning(monkeypatch):
    monkeypatch.setattr(client, "_warned", set(), raising=False)


def refuse(address, source):
    with raises(zhit.Busy), zhit.Hit(address) as hit:
        hit.ask(source)


def refuse_async(address, source):
    async def ask():
        async with zhit.AsyncHit(address) as hit:
            await hit.ask(source)

    with raises(zhit.Busy):
        asyncio.run(ask())


@pytest.mark.parametrize("send", [refuse, refuse_async])
@pytest.mark.parametrize("create", [io.BytesIO, tempfile.TemporaryFile, tempfile.NamedTemporaryFile, tempfile.SpooledTemporaryFile])
def test_a_plain_file_returns_to_where_it_was(busy, capsys, create, send):
    with create() as file:
        file.write(b"head" + DATA)
        file.seek(len(b"head"))
        for source in (file, file, Forwarding(file)):
            send(busy, source)
        equal_bytes(file.read(), DATA)
    equal(capsys.readouterr().err, "")


def test_a_wrapper_with_its_own_read_is_not_moved(busy):
    refuse(busy, source := Copying(io.BytesIO(DATA)))
    source.read()
    equal_bytes(source.copy, DATA)


@pytest.mark.parametrize(
    ("send", "create"),
    [(refuse, lambda: (DATA for _ in range(9))), (refuse, lambda: Copying(io.BytesIO(DATA))), (refuse, Live), (refuse_async, feed)],
)
def test_a_used_source_warns_once(busy, capsys, send, create):
    send(busy, source := create())
    equal(capsys.readouterr().err, "")
    send(busy, source)
    send(busy, source)
    equal(capsys.readouterr().err.count("[upload-resent]\n"), 1)


def test_a_source_that_starts_again_does_not_warn(busy, capsys):
    packed, pieces = gzip.GzipFile(fileobj=io.BytesIO(gzip.compress(DATA, 0))), [DATA]
    for _ in range(2):
        packed.seek(0)
        refuse(busy, packed)
        refuse(busy, pieces)
        refuse(busy, memoryview(bytearray(DATA)))
    equal(capsys.readouterr().err, "")


RESEND = """
import contextlib, sys, zhit
pieces = (b"piece" for _ in range(9))
for _ in range(2):
    with contextlib.suppress(zhit.Busy), zhit.Hit(sys.argv[1]) as hit:
        hit.ask(pieces)
"""


@pytest.mark.parametrize(("rules", "count"), [("error", 1), ("error, ignore:upload-resent", 0)])
def test_the_warning_is_never_fatal_and_can_be_silenced(site, busy, rules, count):
    site.run(sys.executable, "-W", "error", "-c", RESEND, busy, env={"ZHIT_WARNINGS": rules})
    equal(site.log("run").count("[upload-resent]"), count)
