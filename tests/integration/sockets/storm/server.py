"""The storm's server in Python. request.rs describes the requests, and verdict.rs the notes.
Arguments: the directory for the notes, and how to cheat (cheats.rs)."""

import os
import re
import signal
import sys
import time
import zlib
from collections.abc import Iterator

import zhit
from zhit.server import Disconnected

PERIOD, CHECKSUM_DIGITS, FAILED, CANCELLED = 251, 8, 65, 75
PATTERN = bytes(range(PERIOD)) * 4096
ROOM, CHEAT = sys.argv[1:]


def append(path: str, text: str) -> None:
    with open(path, "ab", buffering=0) as file:
        file.write(text.encode())


def read_request(pieces: Iterator[bytes]) -> bytes:
    request = b""
    try:
        for piece in pieces:
            request += piece
            if CHEAT == "cut":
                append("reading", "\n")
    except ConnectionError:
        if CHEAT != "cut":
            raise
    return request


def begin() -> str:
    os.chdir(ROOM)  # In a sandbox, the copy of a template begins in its private directory.
    return os.urandom(8).hex()


def call(state: str, pieces: Iterator[bytes]) -> Iterator[bytes]:
    request = read_request(pieces)
    line = re.match(rb"([0-9a-f]{8}) ([0-9.]+) (\w) (\d+)\n", request)
    checksum = zlib.adler32(request[CHECKSUM_DIGITS:])
    is_intact = line and int(line[1], 16) == checksum
    name = line[2].decode() if line else "?"
    for _ in range(2 if CHEAT == "twice" else 1):
        append("notes", f"{os.getpid()} {state} passed {'intact' if is_intact else 'damaged'} {name}\n")
    if not line or not is_intact:
        return
    mode = line[3]
    if mode == b"z":
        raise Disconnected
    start = (checksum + (CHEAT == "wrong")) % PERIOD
    yield line[0]
    yield PATTERN[start : start + int(line[4])]
    if mode == b"f":
        raise zhit.Failed(FAILED, name)
    while (mode == b"h" and not os.path.exists(name)) or (mode == b"c" and not zhit.cancelled()):
        time.sleep(0.002)
    if mode == b"c":
        raise zhit.Failed(CANCELLED, name)


leak, bomb = bytearray(), bytearray()
signal.signal(signal.SIGUSR1, lambda *_: leak or leak.extend(bytes(48 << 20)))  # Exceeds only --max-memory.
signal.signal(signal.SIGUSR2, lambda *_: bomb or bomb.extend(bytes(128 << 20)))  # Exceeds --kill-memory.
os.chdir(ROOM)
append("loaded", f"{os.getpid()}\n")
zhit.serve(begin, call, stream=True)
