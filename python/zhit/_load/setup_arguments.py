"""Serializes the arguments of `setup` for the servers.

Small arguments are part of the plan. Large ones travel beside it in a file without a name, so that the keeper never reads them and no
process holds them as base64."""

from __future__ import annotations

import base64
import os
from collections.abc import Iterator
from typing import IO, Any

from zhit._wire import pickles
from zhit._wire.messages import Packed, collect, to_base64, unpack
from zhit._wire.senders import Sender

PLAN_BYTES = 1 << 18  # The largest arguments that go into the plan.
READ_BYTES = 1 << 18  # A server reads the file in pieces that fit into the processor's cache.
_F_ADD_SEALS, _ALL_SEALS = 1033, 0xF  # Not every build of Python names these.


def checked(setup_args: object) -> tuple[Any, ...]:
    if not isinstance(setup_args, (tuple, list)):
        raise TypeError(f"cannot use setup_args of the type {type(setup_args).__name__}: write a tuple, such as ('model.onnx',)")
    return tuple(setup_args)


class Snapshot:
    """The arguments as they were when the pool was created. It holds no descriptor, because a daemon closes those before its first Hit."""

    def __init__(self, arguments: tuple[Any, ...], sender: Sender) -> None:
        self._take(arguments, sender)

    def renew(self, sender: Sender) -> None:
        """Replaces the names of the script's definitions with copies, once it is clear that the servers will not run the script."""
        if any(b"main__" in part for part in self._parts):
            self._take(unpack(collect(self._parts), load=pickles.load)["value"], sender)

    def _take(self, arguments: tuple[Any, ...], sender: Sender) -> None:
        packed: Packed = pickles.pack_result({}, arguments, lambda _: None, may_pickle=True, sender=sender)
        self._parts = [packed] if isinstance(packed, bytes) else list(map(bytes, packed))  # This copies only what can still change.
        self.is_large = sum(map(len, self._parts)) > PLAN_BYTES

    def text(self) -> str:
        return to_base64(b"".join(self._parts)).decode()

    def new_file(self) -> int:
        """Returns a descriptor that cannot change the file, since a compromised server must not choose what the next one unpickles."""
        import fcntl

        if not hasattr(os, "memfd_create"):  # Python was built for an old glibc, as by conda.
            import tempfile

            with tempfile.TemporaryFile() as temporary:
                self._write(temporary)
                return os.open(f"/proc/self/fd/{temporary.fileno()}", os.O_RDONLY)
        with open(os.memfd_create("zhit-arguments", os.MFD_CLOEXEC | os.MFD_ALLOW_SEALING), "wb") as file:
            self._write(file)
            fcntl.fcntl(file, _F_ADD_SEALS, _ALL_SEALS)
            return os.dup(file.fileno())

    def _write(self, file: IO[bytes]) -> None:
        file.writelines(self._parts)
        file.flush()


def load(packed: str) -> tuple[Any, ...]:
    arguments: tuple[Any, ...] = unpack(base64.b64decode(packed), load=pickles.load)["value"]
    return arguments


def load_file(file: int) -> tuple[Any, ...]:
    arguments: tuple[Any, ...] = unpack(collect(_pieces_of(file)), load=pickles.load)["value"]
    return arguments


def _pieces_of(file: int) -> Iterator[bytes]:
    """Leaves the file's position alone, because all servers share it."""
    offset = 0
    while piece := os.pread(file, READ_BYTES, offset):
        offset += len(piece)
        yield piece
