"""The output of servers reaches stderr whole: unchanged from a pool and with --plain-output, and else as lines of the log."""

import json
import os
import re
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
from pools import User
from support import PATIENCE, equal, eventually

BURST = "[print(f'{n:099}') for n in range(50000)] and 0"
BURST_TEXT = "".join(f"{n:099}\n" for n in range(50000))
FLOOD_LINES = 7000  # More than the queues of `zhit serve` and of the keeper hold together: 32 MiB each.
FLOOD = f"[print('x' * 9999) for n in range({FLOOD_LINES})] and 0"


def run(user, code):
    return user(f"call(pool, 'run', {code!r})")


def close_and_read(user, reader):
    with ThreadPoolExecutor() as threads, open(reader, "rb") as pipe:
        reading = threads.submit(pipe.read)
        user("pool.close()")
        user.kill()
        return reading.result(PATIENCE).decode()


def user_with_pipe(site, is_blocking=True):
    reader, writer = os.pipe()
    os.set_blocking(writer, is_blocking)
    user = User(site, f"'probe:Probe', processes=1, timeout={PATIENCE}", stderr=writer)
    os.close(writer)
    return user, reader


def test_bytes_arrive_unchanged_when_close_returns(site):
    user = User(site, "'probe:Probe', processes=1", log="bytes", env={"ZHIT_LOG": "off"})
    text = b'{"level": "error"}\n\n\x1b[1m\xff\0\ttext\r\n' + b"x" * 700_000 + b"\nno line feed"
    (site.folder / "text").write_bytes(text)
    equal(run(user, "sys.stderr.buffer.write(open('text', 'rb').read())"), len(text))
    user("pool.close()")
    assert (site.folder / "bytes.log").read_bytes() == text


def test_a_progress_bar_moves_and_own_lines_are_marked(site):
    user = User(site, "'probe:Probe', processes=1", log="bar")
    log = site.folder / "bar.log"
    for step in "\r1%", "\r2%":
        run(user, f"sys.stderr.write({step!r})")
        eventually("the bar has moved", lambda step=step: log.read_bytes().endswith(step.encode()))
    os.kill(run(user, "os.getpid()"), signal.SIGKILL)
    eventually("zhit has logged the end", lambda: "has ended" in site.log("bar"))
    user("pool.close()")
    bar, *own = log.read_bytes().removesuffix(b"\n").split(b"\n")
    equal(bar, b"\r1%\r2%")
    assert all(line.startswith(b"zhit: ") for line in own), own


def test_a_burst_waits_for_its_reader(site):
    user, reader = user_with_pipe(site, is_blocking=False)
    equal(run(user, BURST), 0)
    assert close_and_read(user, reader) == BURST_TEXT


def test_a_flood_blocks_no_server_and_is_counted(site):
    user, reader = user_with_pipe(site)
    equal(run(user, FLOOD), 0)
    text = close_and_read(user, reader).replace("x" * 9999, "x")
    missing = sum(map(int, re.findall(r"^zhit: \D*(\d+) lines .*are missing", text, re.MULTILINE)))
    assert missing > 0
    equal(text.splitlines().count("x") + missing, FLOOD_LINES)


def output_of_serve(site, code, *flags, layout=None):
    """Nobody reads stderr until the server has printed everything."""
    site.write("printer.py", f"import probe, os\n{code}\nopen('printed', 'w')\nProbe = probe.Probe")
    server = [sys.executable, "-m", "zhit.host", "printer:Probe"]
    if layout:
        pools = {"pages": {"handler": {"server": server, "processes": 1, **layout}}}
        site.write("layout.yaml", json.dumps({"cluster": "shop", "pools": pools}))
    words = ["--layout", "layout.yaml", "--pool", "pages"] if layout else ["--processes", "1", *flags, "--", *server]
    serve = site.start("zhit", "serve", "--listen", site.folder / "page.sock", *words, stderr=subprocess.PIPE)
    eventually("the server has printed", (site.folder / "printed").exists)
    (site.folder / "printed").unlink()
    serve.terminate()
    return serve.communicate(timeout=PATIENCE)[1].decode()


def test_the_log_marks_a_cut(site):
    text = output_of_serve(site, "print('x' * 262144); print('y' * 262150)")
    lines = [line.partition(": ")[2] for line in text.splitlines() if " INFO server " in line]
    assert lines[:2] == ["x" * 262144, "y" * 262144 + " [zhit has cut 6 bytes; --plain-output cuts nothing]"]


@pytest.mark.parametrize(("flags", "layout"), [(["--plain-output"], None), ([], {"plain_output": True})], ids=["flag", "key"])
def test_plain_output_removes_the_prefix(site, flags, layout):
    text = output_of_serve(site, BURST, *flags, layout=layout)
    assert re.sub(r"(?m)^zhit: .*\n", "", text).startswith(BURST_TEXT)


def test_only_the_advice_of_the_program_is_worded_for_a_pool(site):
    text = "choose another --access-log"
    user = User(site, "'probe:Probe', processes=1")
    code = f"print({text!r}, flush=True)"
    user(f"call(pool, 'run', {code!r})")
    eventually("the line has arrived", lambda: "choose another" in site.log("user"))
    assert text in site.log("user"), site.log("user")
    error = User(site, "'probe:Probe', access_log='probe.py/access.log'", log="other")()
    assert "choose another access_log, or create" in error, error
