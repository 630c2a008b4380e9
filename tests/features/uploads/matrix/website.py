"""A web server with its pools, and the checks that apply to every case."""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import re
import socket
import sys
from collections.abc import Iterator
from pathlib import Path

from support import PATIENCE, ROOT, Site, Word, equal, eventually, free_port

from .visitors import SMALL_UPLOAD, Visitor

FOLDER = Path(__file__).resolve().parent
# A bystander shares its process with the other visitors. Only a crash calls for separate processes.
SLOTS = {"threads": 3, "processes": 2, "short-grace": 3}
NEVER = 10 * PATIENCE  # Seconds. A leaked slot must fail the test before a deadline frees it.
SHORT_GRACE = 5  # Seconds. A visitor who stalls past a deadline keeps the slot for this long.


class Website:
    def __init__(self, site: Site, *command: Word) -> None:
        self._site = site
        self._port = free_port()
        self._pool = "threads"
        self._numbers = itertools.count(1)
        self._visitors: list[Visitor] = []
        self._workers: dict[str, int] = {}
        self._usual_threads: dict[str, int] = {}
        site.env["PYTHONPATH"] = f"{ROOT}/python:{ROOT}/tests/support/python"
        self._server = site.start(*command, str(self._port), log="web", env={"DOTNET_EnableDiagnostics": "0"})
        self._serve("threads", "--slots")
        self._serve("processes", "--processes")
        self._serve("short-grace", "--slots", grace=SHORT_GRACE)
        eventually("the web server listens", self._is_listening)
        self._own_sockets = self._unix_sockets()
        self._greeting = site.log("web")

    def _serve(self, pool: str, size_flag: str, grace: int = NEVER) -> None:
        flags = ["--listen", f"{pool}.sock", size_flag, str(SLOTS[pool]), "--grace", f"{grace}s"]
        records = ["--access-log", f"{pool}-access.log"]
        server = [sys.executable, "-m", "zhit.host", "matrix.files:Files"]
        env = {"PYTHONPATH": f"{self._site.env['PYTHONPATH']}:{FOLDER.parent}"}
        self._workers[pool] = self._site.start("zhit", "serve", *flags, *records, "--", *server, log=pool, env=env).pid
        eventually("the pool is ready", lambda: "ready on" in self._site.log(pool))

    def _is_listening(self) -> bool:
        assert self._server.poll() is None, "the web server has exited"
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self._port)) == 0

    def visitor(self, wait: float = NEVER, timeout: float = NEVER) -> Visitor:
        headers = {
            "Address": str(self._site.folder / f"{self._pool}.sock"),
            "Label": f"visitor-{next(self._numbers)}",
            "Wait": f"{wait * 1000:.0f}ms",
            "Timeout": f"{timeout * 1000:.0f}ms",
        }
        self._visitors.append(Visitor(self._port, self._site.folder, headers))
        return self._visitors[-1]

    @contextlib.contextmanager
    def cell(self, pool: str) -> Iterator[None]:
        """Runs the block in the middle of a bystander's upload, then checks that nothing has leaked."""
        self._pool = pool
        if pool not in self._usual_threads:
            with self._uploads(SLOTS[pool]):
                self._usual_threads[pool] = self._count_pool_threads()
        with self._uploads(1):
            yield
            self.check_free_slots()
        observer = self.visitor()
        eventually("no request, thread or task is still running", lambda: observer.count_running() == 0)
        self.await_hits(0)
        eventually("the pool has no extra threads", lambda: self._count_pool_threads() <= self._usual_threads[pool])
        while self._visitors:
            self._visitors.pop().leave()
        equal(self._site.log("web"), self._greeting)

    def full_pool(self) -> contextlib.AbstractContextManager[None]:
        return self._uploads(SLOTS[self._pool] - 1)

    def check_free_slots(self) -> None:
        """Other visitors must be able to use all slots at once, except the bystander's."""
        with self.full_pool():
            pass

    @contextlib.contextmanager
    def _uploads(self, count: int) -> Iterator[None]:
        """Each upload holds a slot during the block, and must succeed afterwards."""
        visitors = [self.visitor().begin_upload("checksum", SMALL_UPLOAD) for _ in range(count)]
        for visitor in visitors:
            visitor.await_method()
        yield
        for visitor in visitors:
            visitor.finish_checksum()

    def await_failure(self, visitor: Visitor) -> None:
        def is_logged() -> bool:
            entries = map(json.loads, self._site.log(f"{self._pool}-access").split("\n")[:-1])
            return any(entry.get("label") == visitor.label and entry["status"] != "ok" for entry in entries)

        eventually(f"the request of {visitor.label} has failed", is_logged)

    def await_hits(self, count: int) -> None:
        eventually(f"the web server has {count} connections to zhit", lambda: len(self._unix_sockets() - self._own_sockets) == count)

    def _count_pool_threads(self) -> int:
        count = 0
        for pid in [self._workers[self._pool], *re.findall(r"started \(pid (\d+)", self._site.log(self._pool))]:
            with contextlib.suppress(FileNotFoundError):  # This server has crashed.
                count += len(os.listdir(f"/proc/{pid}/task"))
        return count

    def _unix_sockets(self) -> set[str]:
        sockets = set()
        for descriptor in Path(f"/proc/{self._server.pid}/fd").iterdir():
            with contextlib.suppress(OSError):  # Not a socket, or closed by now.
                if os.getxattr(descriptor, "system.sockprotoname").startswith(b"UNIX"):
                    sockets.add(os.readlink(descriptor))
        return sockets
