"""`name@-` streams stdin to a method, and `--into` receives its pieces."""
# needs: cc c++

import os
import random
import re
import subprocess
from pathlib import Path

from rig import LANGUAGES, Client, serve
from support import PATIENCE, Site, equal, eventually

MIB = 1 << 20
DATA = random.Random(1).randbytes(3 * MIB + 1)
LARGE_MIB = 128  # Twice the memory that the client may use.


def check_regular_files(client: Client) -> None:
    target = client.site.write("out/file", "old")
    for name in "out/file", "out/new":
        client.fails("--call", "half", "--into", name, says=("no second half",))
    client.run("--call", "say", "=not bytes", "--into", "out/file", code=1)
    equal(target.read_bytes(), b"old")
    equal(client.call("copy", "source@-", "--into", "out/file", stdin=DATA), b"%d\n" % len(DATA))
    assert target.read_bytes() == DATA
    equal(client.call("raw", "@/dev/stdin", "--into", "out/file", stdin=b"no piece"), b"")
    equal(target.read_bytes(), b"no piece")
    client.fails("--timeout", "50ms", "--call", "hang", "--into", "out/file", code=124)
    equal(target.read_bytes(), b"no piece")
    equal(list(target.parent.iterdir()), [target])


def check_stdout(client: Client) -> None:
    assert client.call("copy", "@-", "--into", "-", stdin=DATA) == DATA
    equal(client.call("copy", "@-", "--into", "-"), b"")
    equal(client.call("raw", "@/dev/stdin", "--into", "-", stdin=b"no piece"), b"no piece")


def check_pipe(client: Client) -> None:
    pipe = client.site.folder / "pipe"
    os.mkfifo(pipe)
    reader = client.site.start("cat", pipe, stdout=subprocess.PIPE)
    equal(client.call("copy", "@-", "--into", "pipe", stdin=b"tea"), b"3\n")
    equal(reader.communicate(timeout=PATIENCE)[0], b"tea")
    assert pipe.is_fifo()
    pipe.unlink()


def check_memory_and_progress(client: Client) -> None:
    """Pieces must arrive while stdin is still open."""
    site = client.site
    source = site.start("sh", "-c", f"head -c {LARGE_MIB + 1}M /dev/zero; cat", stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    words = "--progress", "always", "--call", "copy", "@-", "--into", "-"
    process = site.start(*client.command, *words, stdin=source.stdout, stdout=subprocess.PIPE, log="progress")
    assert source.stdin and process.stdout
    for _ in range(LARGE_MIB):
        equal(len(process.stdout.read(MIB)), MIB)
    peak_kib = int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())[0])
    assert peak_kib < LARGE_MIB * 1024 / 2, peak_kib
    eventually("the client shows its progress", lambda: "MiB" in site.log("progress"))
    source.stdin.close()
    equal((len(process.stdout.read()), process.wait(PATIENCE)), (MIB, 0))


with Site() as site:
    clients = {language: serve(site, language) for language in LANGUAGES}
    # Without --into, the call does not accept pieces.
    equal(clients["python"].call("words", "=buy tea"), b"buy\ntea\n")
    equal(clients["c"].call("copy", "@-", stdin=b"tea"), b'[3,"dGVh"]\n')
    check_memory_and_progress(clients["c"])
    for client in clients.values():
        check_stdout(client)
        check_pipe(client)
        check_regular_files(client)
