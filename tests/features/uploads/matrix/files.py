"""The class that the pools serve. It coordinates with the test through files named LABEL.EVENT."""

import os
import signal
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

import zhit
from support import eventually

from .visitors import DOWNLOAD_PIECES, PIECE


class Files:
    def checksum(self, upload: BinaryIO) -> str:
        _mark("started")
        content = upload.read()
        _mark("complete")
        return str(zlib.crc32(content))

    def reply_early(self, upload: BinaryIO) -> str:
        _pause()
        return "enough"

    def reject(self, upload: BinaryIO) -> None:
        _pause()
        raise ValueError("not a PDF")

    def crash(self, upload: BinaryIO) -> None:
        _pause()
        os.kill(os.getpid(), signal.SIGKILL)

    def overrun(self, upload: BinaryIO) -> None:
        upload.read()
        _pause()

    def download(self) -> Iterator[bytes]:
        yield from [PIECE] * DOWNLOAD_PIECES

    def download_forever(self) -> Iterator[bytes]:
        while True:
            yield PIECE

    def download_and_fail(self) -> Iterator[bytes]:
        yield PIECE
        _pause()
        raise ValueError("the second page is corrupt")

    def download_and_crash(self) -> Iterator[bytes]:
        yield PIECE
        _pause()
        os.kill(os.getpid(), signal.SIGKILL)


def _mark(event: str) -> None:
    Path(f"{zhit.label()}.{event}").touch()


def _pause() -> None:
    _mark("started")
    eventually("the test releases the method", Path(f"{zhit.label()}.released").exists)
