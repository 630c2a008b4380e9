"""The suite finds faults: a small client and a small server pass some conversations, and fail them if one line is changed."""

import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from support import LIBRARIES

pytestmark = [pytest.mark.release, pytest.mark.needs("openssl")]

SHARED = r"""
import socket, ssl, sys

def frame(kind, payload=b""):
    return kind + len(payload).to_bytes(4, "big") + payload

def frames(file):
    while len(head := file.read(5)) == 5:
        size = int.from_bytes(head[1:], "big")
        payload = file.read(size)
        if len(payload) < size: return
        yield head[:1], payload
"""

CLIENT = r"""
def connect(address, named):
    if address.startswith("tcp://"):
        return socket.create_connection(address[6:].split(":"))
    if not address.startswith("tls://"):
        stream = socket.socket(socket.AF_UNIX)
        stream.connect(address)
        return stream
    context = ssl.create_default_context(cafile=named["ca"])
    context.check_hostname = True
    context.load_cert_chain(named["certificate"])
    host, port = address[6:].split(":")
    return context.wrap_socket(socket.create_connection((host, int(port))), server_hostname=host)

def ask(request):
    stream.sendall(options + frame(b"E", request))
    reply = b""
    for kind, payload in frames(stream.makefile("rb")):
        if kind in b"DE": reply += payload
        if kind == b"E": return "reply " + (reply.hex() or "-")
    return "lost 6 0 1 -"

for command, *words in map(str.split, sys.stdin):
    result = "abilities tls" if command == "abilities" else "ok"
    if command == "open":
        named = dict(word.split("=") for word in words[1:])
        named = {name: value + "ms" if name == "wait" else bytes.fromhex(value).decode() for name, value in named.items()}
        lines = [name + "=" + " ".join(named[name].split()) for name in ("label", "wait") if name in named]
        options = frame(b"H", "\n".join(lines).encode())
        try:
            stream = connect(bytes.fromhex(words[0]).decode(), named)
        except OSError:
            result = "error -"
    if command == "ask":
        result = ask(bytes.fromhex(words[0]))
    if command == "large":
        result = ask(bytes(int(words[0])))
    print(result, flush=True)
"""

SERVER = r"""
listener, echoes = socket.socket(fileno=3), 0
while True:
    with listener.accept()[0] as stream, stream.makefile("rb") as file:
        request = b""
        for kind, payload in frames(file):
            if kind in b"DE": request += payload
            if kind == b"E":
                echoes += request[:1] == b"e"
                stream.sendall(frame(b"E", b"%d 1" % echoes if request == b"c" else request[1:]))
                request = b""
"""

CUT = "cut-streams: A reply that is cut at every byte"
LABEL = "Line breaks in a label"
NAME = "A certificate for another name"
RUNS = "A request that is cut at every byte does not run"
UNKNOWN = "Frames of unknown types"

# The role, the conversation, the right code, the wrong code, and a part of the report.
FAULTS = [
    ("client", CUT, "if len(payload) < size: return", "", 'reply "ab"'),
    ("client", CUT, "lost 6 0 1", "lost 6 0 0", "expected: < lost 6 0 1 *"),
    ("client", CUT, 'return "lost 6 0 1 -"', 'sys.exit("last words")', "last words"),
    ("client", CUT, 'options + frame(b"E", request)', 'frame(b"D", request) + options', "H must be the first frame"),
    ("client", LABEL, '" ".join(named[name].split())', "named[name]", 'pool="admin"'),
    ("client", NAME, "check_hostname = True", "check_hostname = False", "must not get one"),
    ("server", RUNS, "if len(payload) < size: return", "", "parted:   after 32 bytes"),
    ("server", RUNS, 'if kind == b"E":', 'echoes += kind == b"D"\n            if kind == b"E":', "got:      counters 1 0"),
    ("server", UNKNOWN, 'if kind in b"DE": ', "", 'expected: receive reply "ab"'),
]
RIGHT = {"client": SHARED + CLIENT, "server": SHARED + SERVER}


def run(role, source, *options):
    """Returns the exit code and the output of the suite."""
    with tempfile.TemporaryDirectory() as folder:
        driver = Path(folder, "driver.py")
        driver.write_text(source, encoding="utf-8")
        command = [sys.executable, LIBRARIES / "conformance/run", role, *options, "--", sys.executable, driver]
        ended = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    print(ended.stdout)
    return ended.returncode, ended.stdout


@pytest.mark.parametrize("role", RIGHT)
def test_the_unchanged_driver_passes(role):
    assert run(role, RIGHT[role], *(f"--only={fault[1]}" for fault in FAULTS if fault[0] == role))[0] == 0


@pytest.mark.parametrize(("role", "conversation", "right", "wrong", "report"), FAULTS, ids=[f"{fault[0]}: {fault[4]}" for fault in FAULTS])
def test_one_changed_line_fails_its_conversation(role, conversation, right, wrong, report):
    assert RIGHT[role].count(right) == 1
    code, output = run(role, RIGHT[role].replace(right, wrong), "--only", conversation)
    assert code == 1 and report in output


def test_a_client_that_writes_its_whole_request_before_it_reads_fails():
    code, output = run("client", RIGHT["client"], "--only", "large-bodies: The client reads", "--skip", "pieces", "--patience", "0.5")
    assert code == 1 and "1 failed" in output


def test_a_driver_that_hangs_costs_only_three_timeouts():
    code, output = run("client", "import time; input(); print('abilities', flush=True); time.sleep(600)", "--patience", "0.1")
    assert code == 1 and "3 failed" in output and "not played after 3 timeouts" in output


@pytest.mark.parametrize("role", RIGHT)
def test_a_driver_that_cannot_start_shows_its_error(role):
    code, output = run(role, "raise SystemExit('cannot compile')")
    assert code == 2 and "cannot compile" in output


def test_selecting_no_conversation_is_a_usage_error():
    assert run("client", RIGHT["client"], "--only", "no such title")[0] == 2


def test_requiring_an_ability_that_the_driver_lacks_is_a_usage_error():
    assert run("client", RIGHT["client"], "--require", "cancel")[0] == 2
