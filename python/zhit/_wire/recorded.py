"""Reads a recording made by `--record`. The format is defined in src/sockets/recording.rs."""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import BinaryIO, NamedTuple

_HEAD = struct.Struct(">cI")


class Record(NamedTuple):
    label: str
    requests: list[list[bytes]]  # The pieces of each complete request.
    is_cut: bool  # Whether the caller sent more than was recorded.


def read(file: BinaryIO) -> Record:
    if file.read(2) != b"H\0":
        raise ValueError("it is not a record; pass the file that the crash report names, from the directory of record_failed")
    file.seek(0)
    label, is_reply = "", False
    requests: list[list[bytes]] = []
    pieces: list[bytes] = []
    for kind, payload in _frames(file):
        if kind == b"H":
            label = ("\n" + payload.decode(errors="replace")).partition("\nlabel=")[2].partition("\n")[0]
        elif kind == b"T" and not (is_reply and any(payload)):  # A truncated reply is fine: only requests are needed.
            return Record(label, requests, is_cut=True)
        elif is_reply:
            is_reply = kind not in b"EF"
        elif kind in b"DE":
            pieces += [payload] if payload else []
            if kind == b"E":
                requests.append(pieces)
                pieces, is_reply = [], True
    return Record(label, requests, is_cut=bool(pieces) or not requests)


def _frames(file: BinaryIO) -> Iterator[tuple[bytes, bytes]]:
    """Yields each frame's kind and payload. An incomplete frame is reported as a truncation (`T`)."""
    while head := file.read(_HEAD.size):
        kind, size = _HEAD.unpack(head) if len(head) == _HEAD.size else (b"T", 0)
        payload = file.read(size)
        yield (kind, payload) if len(payload) == size else (b"T", b"")
