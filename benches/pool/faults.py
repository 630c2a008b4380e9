"""Provokes a fault in a peer, and waits for its recovery. This runs in the process of pages.py."""

from __future__ import annotations

import threading
import time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .peers import Peer

POLL_SECONDS = 0.01


class Attempt(threading.Thread):
    """A request that may never end."""

    def __init__(self, peer: Peer, method: str) -> None:
        super().__init__(daemon=True)
        self.peer, self.method = peer, method
        self.outcome = "wait"
        self.result: object = None
        self.start()

    def run(self) -> None:
        try:
            self.result = self.peer.page(b"", [(self.method, None)])[0]
            self.outcome = "work"
        except Exception:  # noqa: BLE001
            self.outcome = "fail"

    def outcome_at(self, end: float) -> str:
        self.join(max(0, end - time.monotonic()))
        return self.outcome


def fault(peer: Peer, method: str, seconds: float) -> float | str:
    """Makes the peer's only process crash or hang.

    Returns the time from then until a replacement has served a request, or what happens to later requests instead.
    """
    if peer.processes != 1:
        raise SystemExit(f"cannot measure a recovery with {peer.processes} processes: a survivor would answer; start the peer with one")
    old_pid = peer.page(b"", [("pid", None)])[0]
    start = time.monotonic()
    end = start + seconds
    Attempt(peer, method).outcome_at(start + seconds / 2)
    attempt = Attempt(peer, "pid")
    first_outcome = attempt.outcome_at(end)
    while attempt.outcome_at(end) != "work":
        if time.monotonic() >= end:
            return f"requests {first_outcome}"
        time.sleep(POLL_SECONDS)
        attempt = Attempt(peer, "pid")
    if attempt.result == old_pid:
        raise SystemExit(f"cannot measure a recovery: the old process has answered after the {method}")
    return time.monotonic() - start
