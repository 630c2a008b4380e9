"""Usage: caller.py HOW PHOTO CALLS. Reads the photo's tags, and prints the camera model for each call.

Each function imports what it needs, because the imports count towards its CPU time.
"""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Iterator

PIPE_BYTES = 65536  # The capacity of a pipe.


def through_pipe(photo: str, calls: int) -> Iterator[bytes]:
    import subprocess

    with subprocess.Popen(["exiftool", "-stay_open", "True", "-@", "-"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as exiftool:
        assert exiftool.stdin and exiftool.stdout
        for _ in range(calls):
            exiftool.stdin.write(f"-j\n{photo}\n-execute\n".encode())
            exiftool.stdin.flush()
            reply = b""
            while not reply.endswith(b"{ready}\n"):
                piece = os.read(exiftool.stdout.fileno(), PIPE_BYTES)
                if not piece:
                    sys.exit("exiftool exited before it replied")
                reply += piece
            yield reply.removesuffix(b"{ready}\n")
        exiftool.stdin.write(b"-stay_open\nFalse\n")


def through_pyexiftool(photo: str, calls: int) -> Iterator[bytes]:
    from exiftool import ExifTool

    with ExifTool(common_args=[]) as exiftool:
        for _ in range(calls):
            yield exiftool.execute("-j", photo, raw_bytes=True)


def through_zhit(photo: str, calls: int) -> Iterator[bytes]:
    from zhit import Hit

    for _ in range(calls):
        with Hit("exiftool.sock") as hit:
            reply = hit.ask(f"-j\n{photo}")
        yield reply


def main() -> None:
    how, photo, calls = sys.argv[1:]
    replies = {"pipe": through_pipe, "pyexiftool": through_pyexiftool, "zhit": through_zhit}[how]
    for reply in replies(photo, int(calls)):
        print(json.loads(reply)[0]["Model"])


if __name__ == "__main__":
    main()
