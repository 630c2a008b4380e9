"""`name@-` streams stdin to a method, and `--into` receives its pieces."""

import os
import random
import re
import subprocess
from pathlib import Path

import pytest
from support import PATIENCE, equal_bytes, eventually

MIB = 1 << 20
DATA = random.Random(1).randbytes(3 * MIB + 1)
LARGE_MIB = 128  # Twice the memory that the client may use.


@pytest.fixture
def target(shared_site):
    """The file out/file, which must be alone in its folder afterwards."""
    target = shared_site.write("out/file", "old")
    yield target
    assert list(target.parent.iterdir()) == [target]


def test_a_failed_call_leaves_the_file_unchanged(client, target):
    for name in "out/file", "out/new":
        client.fails("--call", "half", "--into", name, says=("no second half",))
    client.run("--call", "say", "=not bytes", "--into", "out/file", code=1)
    assert target.read_bytes() == b"old"


def test_a_deadline_leaves_the_file_unchanged(client, target):
    client.fails("--timeout", "50ms", "--call", "hang", "--into", "out/file", code=124)
    assert target.read_bytes() == b"old"


def test_pieces_go_to_the_file_and_the_result_to_stdout(client, target):
    assert client.call("copy", "source@-", "--into", "out/file", stdin=DATA) == b"%d\n" % len(DATA)
    equal_bytes(target.read_bytes(), DATA)


def test_bytes_without_pieces_go_to_the_file(client, target):
    assert client.call("raw", "@/dev/stdin", "--into", "out/file", stdin=b"no piece") == b""
    assert target.read_bytes() == b"no piece"


def test_a_method_that_sends_nothing_empties_the_file_only_with_allow_empty(client, target):
    client.fails("--call", "nothing", "--into", "out/file", says=("add --allow-empty",))
    assert target.read_bytes() == b"old"
    client.call("nothing", "--into", "out/file", "--allow-empty")
    assert target.read_bytes() == b""


@pytest.mark.parametrize("words", [("unwritten", ":=0"), ("countdown", ":=0"), ("raw", "@/dev/null")], ids=["stream", "generator", "bytes"])
def test_an_empty_download_empties_the_file_unless_no_empty_forbids_it(client, target, words):
    assert "omit --no-empty" in client.run("--call", *words, "--into", "out/file", "--no-empty", code=1)[1]
    assert target.read_bytes() == b"old"
    assert client.run("--call", *words, "--into", "out/file")[1] == ""
    assert target.read_bytes() == b""


def test_an_empty_stream_with_an_error_code_leaves_the_file_unchanged(client, target):
    for code in ":=-1", ":=2":
        client.run("--call", "unwritten", code, "--into", "out/file", code=1)
    assert target.read_bytes() == b"old"


def test_an_empty_generator_may_still_return_false_or_its_bytes(client_for, target):
    client = client_for("python")
    client.run("--call", "unwritten", ":=false", "--into", "out/file", code=1)
    assert target.read_bytes() == b"old"
    client.call("unwritten", "@/dev/stdin", "--into", "out/file", stdin=b"returned")
    assert target.read_bytes() == b"returned"


def test_a_dash_sends_only_the_bytes_to_stdout(client):
    equal_bytes(client.call("copy", "@-", "--into", "-", stdin=DATA), DATA)
    assert client.call("copy", "@-", "--into", "-", "--allow-empty") == b""
    assert client.call("raw", "@/dev/stdin", "--into", "-", stdin=b"no piece") == b"no piece"


def test_a_named_pipe_is_written_and_not_replaced(client):
    pipe = client.site.folder / "pipe"
    os.mkfifo(pipe)
    reader = client.site.start("cat", pipe, stdout=subprocess.PIPE)
    assert client.call("copy", "@-", "--into", "pipe", stdin=b"tea") == b"3\n"
    assert reader.communicate(timeout=PATIENCE)[0] == b"tea"
    assert pipe.is_fifo()
    pipe.unlink()


@pytest.mark.needs("cc")
def test_a_call_without_into_accepts_no_pieces(client_for):
    assert client_for("python").call("words", "=buy tea") == b"buy\ntea\n"
    assert client_for("c").call("copy", "@-", stdin=b"tea") == b'[3,"dGVh"]\n'


@pytest.mark.needs("cc")
def test_pieces_arrive_with_progress_and_little_memory_while_stdin_is_open(client_for):
    client = client_for("c")
    site = client.site
    source = site.start("sh", "-c", f"head -c {LARGE_MIB + 1}M /dev/zero; cat", stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    words = "--progress", "always", "--call", "copy", "@-", "--into", "-"
    process = site.start(*client.command, *words, stdin=source.stdout, stdout=subprocess.PIPE, log="progress")
    assert source.stdin and process.stdout
    for _ in range(LARGE_MIB):
        assert len(process.stdout.read(MIB)) == MIB
    peak_kib = int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())[0])
    assert peak_kib < LARGE_MIB * 1024 / 2, peak_kib
    eventually("the client shows its progress", lambda: "MiB" in site.log("progress"))
    source.stdin.close()
    assert (len(process.stdout.read()), process.wait(PATIENCE)) == (MIB, 0)
