"""Reloads good and bad releases under steady load. The cells cover each pair of values; core/src/fleet/tests/matrix.rs has all of them."""

from __future__ import annotations

import itertools
import threading
from collections.abc import Iterator
from typing import Any, NamedTuple

import pytest
from preloaded import SANDBOX, Lost, Served
from support import PATIENCE, eventually

pytestmark = pytest.mark.needs("landlock")

RELEASES = {
    "good": "",
    "slow": "import time; print('loading', flush=True)\nwhile not os.path.exists('code/loaded'): time.sleep(0.02)",
    "cannot start": "def (",
    "setup fails": "server.serve(list, print, setup=lambda: 1 / 0)",
    "crashes": "server.serve(list, lambda seen, request: seen.append(request) or (os._exit(9) if len(seen) == FATAL else b'0'))",
    "poisoned": "",
}
UNSTARTABLE = ("cannot start", "setup fails")
HITS = 14  # More than three processes can serve with --max-hits 4.
REQUESTS = 3  # Per Hit.
STAYS, NONE_LEFT = "the old server stays in use", "no old server is left"


class Cell(NamedTuple):
    release: str
    preload: bool
    sandbox: bool
    max_hits: int | None
    sleeps: bool
    processes: int
    stop_first: bool

    def flags(self) -> list[str]:
        flags = ["--pool", "p", "--grace", "1s", "--processes", str(self.processes)]
        if self.sandbox:
            flags += SANDBOX
        if self.max_hits:
            flags += ["--max-hits", str(self.max_hits)]
        if self.stop_first:
            flags += ["--stop-first"]
        if self.sleeps:
            flags += ["--min-processes", "0", "--shrink-after", "1s"]
        return flags

    def has_fallback(self) -> bool:
        return self.preload and not self.stop_first

    def keeps_old_release(self) -> bool:
        """The table in src/worker/README.md lists the other cells."""
        has_server = not self.sleeps and self.processes > self.stop_first
        lasts = self.max_hits is None or (self.max_hits > 1 and self.release in UNSTARTABLE)
        return self.has_fallback() or (has_server and lasts)


def cells() -> Iterator[Cell]:
    """Yields each release in the mode for uploads, and then the cell with the most new pairs, until no pair is left."""
    both = (False, True)
    every = itertools.starmap(Cell, itertools.product(RELEASES, both, both, (None, 1, 4), both, (3, 1), both))
    pairs = {cell: set(itertools.combinations(enumerate(cell), 2)) for cell in every}
    missing = set().union(*pairs.values())
    uploads = [Cell(name, True, True, 1, index % 2 == 0, 1 if index % 3 else 3, False) for index, name in enumerate(RELEASES)]
    while missing:
        cell = uploads.pop() if uploads else max(pairs, key=lambda cell: len(pairs[cell] & missing))
        missing -= pairs[cell]
        yield cell


class Load(threading.Thread):
    """Runs one Hit after the other. If no server works, the Hit waits for the repair."""

    def __init__(self, served: Served, poisoned_request: int | None) -> None:
        super().__init__(daemon=True)
        self.served, self.poisoned_request, self.ends = served, poisoned_request, threading.Event()
        self.answers: list[str] = []

    def run(self) -> None:
        while not self.ends.wait(0.05):
            try:
                self.answers.append(self.run_hit())
            except Lost:
                self.poisoned_request = None
                self.answers.append("lost")

    def run_hit(self) -> str:
        hit = self.served.hit()
        with hit.socket:
            for request in range(1, REQUESTS + 1):
                version: str = hit(f"os._exit(9) if {request == self.poisoned_request} and VERSION == 'new' else VERSION")
        return version

    def next_answers(self, count: int) -> set[str]:
        first = len(self.answers) + 1  # One Hit may be under way.
        eventually(f"{count} more Hits have ended", lambda: len(self.answers) >= first + count)
        return set(self.answers[first:])


def roll_out(cell: Cell, fatal: int, served: Served, load: Load) -> None:
    site, is_safe = served.site, cell.keeps_old_release()
    served.edit(f"VERSION, FATAL = 'new', {fatal}\n{RELEASES[cell.release]}")
    reload = site.start("zhit", "reload", "--all", "--wait", f"{PATIENCE}s", log="reload")
    eventually("the reload has begun", lambda: "reloading pool" in served.log())
    if cell.release in UNSTARTABLE and cell.max_hits == 4 and not cell.has_fallback():
        reload.wait(PATIENCE)  # Until the start has failed, --max-hits still retires the old servers.
    load.start()
    if cell.release == "slow":
        eventually("the release loads", lambda: ": loading" in served.log())
        assert not is_safe or load.next_answers(HITS) == {"old"}
        assert reload.poll() is None
        site.write("code/loaded", "")
    code, verdict = reload.wait(2 * PATIENCE), site.log("reload")
    if cell.release in ("good", "slow", "poisoned"):
        assert (code, load.next_answers(3), load.answers.count("lost")) == (0, {"new"}, int(cell.release == "poisoned"))
        assert "refused" not in verdict + served.log()
        return
    assert (code, ": refused: " in verdict, "will retry" in verdict) == (3, True, cell.release in UNSTARTABLE)
    # On a slow machine, an old server may last until the refusal suspends --max-hits.
    is_safe |= cell.release == "crashes" and cell.max_hits == 4 and STAYS in verdict
    assert (STAYS in verdict) == is_safe
    if is_safe:
        assert (load.next_answers(HITS), load.answers.count("lost")) == ({"old"}, 3 * (cell.release == "crashes"))
        assert STAYS in site.run("zhit", "ping", code=3)
    else:
        eventually("ping admits the outage", lambda: NONE_LEFT in site.run("zhit", "ping", code=3))
        assert STAYS not in served.log()
        assert load.answers.count("old") <= cell.processes * (cell.max_hits or 0)


def cases() -> Iterator[Any]:
    """The cells of each release take turns to crash in the first, second and last request of a Hit."""
    fatal_requests = {release: itertools.cycle(range(1, REQUESTS + 1)) for release in RELEASES}
    for cell in cells():
        settings = [name if value is True else f"{name}={value}" for name, value in cell._asdict().items() if value and name != "release"]
        yield pytest.param(cell, next(fatal_requests[cell.release]), id="-".join([cell.release, *settings]))


@pytest.mark.parametrize(("cell", "fatal"), list(cases()))
def test_a_good_release_takes_over_and_a_bad_one_is_refused_until_it_is_repaired(request, site, cell, fatal):
    served = Served(site, "VERSION = 'old'", *cell.flags(), is_preloaded=cell.preload)
    site.run("zhit", "ping", "--wait-ready", f"{PATIENCE}s")
    eventually("all servers work", lambda: served.log().count(" works") >= (1 if cell.sleeps else cell.processes))
    eventually("the pool sleeps", lambda: not cell.sleeps or "has ended" in served.log())
    load = Load(served, fatal if cell.release == "poisoned" else None)
    request.addfinalizer(load.ends.set)
    roll_out(cell, fatal, served, load)
    served.edit("VERSION = 'repaired'")
    site.run("zhit", "reload", "--all", "--wait", f"{PATIENCE}s")
    assert load.next_answers(3) == {"repaired"}
    load.ends.set()
    load.join()
    eventually("ping finds no trouble", lambda: site.start("zhit", "ping").wait() == 0)
    served.stop()
