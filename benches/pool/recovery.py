"""Measures how long each peer takes to replace a process that has crashed or hangs. Each pool has one process, so no survivor can answer."""

from __future__ import annotations

import contextlib
import itertools
import math
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Union

from ratios import Figure
from rounds import FAULTS, TIMEOUT_SECONDS, Plan, widest_spread

from . import measure as pool

PRELOADED = "zhit with preload"
OURS = ("zhit", PRELOADED)
PEERS = (*OURS, *pool.PEERS[1:])
# pebble checks its processes at this interval. A fault right after the start of the pool would always wait for a whole interval.
CHECK_SECONDS = 0.1
# Before the fault, one for each round. Rounds come in pairs, and each pair of pauses averages half an interval.
PAUSES = [CHECK_SECONDS * twelfths / 12 for twelfths in (1, 11, 3, 9, 5, 7)]

Outcome = Union[float, str]  # The seconds until a replacement has served a request, or what happens instead.
Results = dict[str, dict[str, Outcome]]  # For each fault and peer.


def title(fault: str) -> str:
    return f"recovery from a {fault}"


def recover(caller: pool.Pages, fault: str, seconds: float) -> Outcome:
    try:
        outcome: Outcome = caller.ask("fault", fault, seconds)
    except pool.Exited:
        if caller.process.wait() != -signal.SIGABRT:
            raise
        return "the web server dies"
    return outcome


def measure_fault(plan: Plan, python: Path, fault: str) -> dict[str, Outcome]:
    """First, all peers get the fault at the same time, because the broken ones only wait. Those that recover then take turns."""

    def started(peer: str) -> contextlib.AbstractContextManager[pool.Pages]:
        return pool.started(peer, python, plan.program, size=1, timeout=TIMEOUT_SECONDS)

    peers = plan.sizes.fault_peers or PEERS
    with ThreadPoolExecutor(len(peers)) as threads, contextlib.ExitStack() as stack:
        callers = [stack.enter_context(started(peer)) for peer in peers]
        outcomes = dict(zip(peers, threads.map(lambda caller: recover(caller, fault, plan.sizes.fault_seconds), callers)))
    pauses = {peer: itertools.cycle(PAUSES) for peer in peers}

    def turn(peer: str) -> float:
        with started(peer) as caller:
            time.sleep(next(pauses[peer]))
            outcome = recover(caller, fault, plan.sizes.fault_seconds)
        return math.inf if isinstance(outcome, str) else outcome

    def spread(results: dict[str, list[float]]) -> float:
        """pebble is left out, because its time depends mostly on the pause."""
        steady = {peer: times for peer, times in results.items() if "pebble" not in peer and math.inf not in times}
        return widest_spread(steady, [(ours, theirs) for ours in steady if ours in OURS for theirs in steady if theirs not in OURS])

    recovering = [peer for peer, outcome in outcomes.items() if not isinstance(outcome, str)]
    for peer, times in plan.in_turns(title(fault), recovering, turn, spread).items():
        failures = times.count(math.inf)
        outcomes[peer] = f"no recovery in {failures} of the rounds" if failures else Figure.of(times)
    return outcomes


def measure(plan: Plan, python: Path) -> Results:
    return {fault: measure_fault(plan, python, fault) for fault in FAULTS}
