"""HTTP clients that advance one step at a time, so that a test decides when they stall, resume or leave."""

from __future__ import annotations

import http.client
import random
import zlib
from pathlib import Path

from support import PATIENCE, equal, eventually

PIECE = random.Random(1).randbytes(256 << 10)  # Larger than a web server's buffer, so one piece commits the response.
UPLOAD = PIECE * 4  # Tomcat discards at most 2 MiB of an unread body.
SMALL_UPLOAD = UPLOAD[:8000]  # For the many visitors who only occupy a slot.
FIRST_BYTES = 4000  # Fits into every socket buffer, so the client ends up waiting for the visitor and not for the pool.
DOWNLOAD_PIECES = 64  # More than the buffers between the method and the visitor hold.


class Visitor:
    def __init__(self, port: int, folder: Path, headers: dict[str, str]) -> None:
        self.label = headers["Label"]
        self._folder = folder
        self._upload = b""
        self._headers = headers
        self._connection = http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE)

    def begin_upload(self, method: str, upload: bytes = UPLOAD) -> Visitor:
        self._upload = upload
        self._connection.request("POST", f"/{method}", upload[:FIRST_BYTES], {**self._headers, "Content-Length": str(len(upload))})
        return self

    def send_rest(self) -> None:
        self._connection.send(self._upload[FIRST_BYTES:])

    def finish_checksum(self) -> None:
        self.send_rest()
        self.expect(200, str(zlib.crc32(self._upload)).encode())

    def get(self, method: str) -> Visitor:
        self._connection.request("GET", f"/{method}", headers=self._headers)
        return self

    def response(self) -> http.client.HTTPResponse:
        return self._connection.getresponse()

    def expect(self, status: int, body: bytes = b"") -> None:
        """Checks the response, then reuses the connection as a proxy would, unless the response said `Connection: close`."""
        response = self.response()
        equal((response.status, response.read()), (status, body))
        self.count_running()

    def count_running(self) -> int:
        response = self.get("running").response()
        equal(response.status, 200)
        return int(response.read())

    def leave(self) -> None:
        self._connection.close()

    def method_has(self, event: str) -> bool:
        return (self._folder / f"{self.label}.{event}").exists()

    def await_method(self) -> Visitor:
        eventually(f"the method of {self.label} has started", lambda: self.method_has("started"))
        return self

    def release_method(self) -> None:
        (self._folder / f"{self.label}.released").touch()
