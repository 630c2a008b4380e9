"""Measures how long each peer takes to replace a process that has crashed or hangs. Each pool has one process, so no survivor can answer."""

from __future__ import annotations

import contextlib
import dataclasses
import itertools
import math
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Union

from ratios import LEAST_ROUNDS, Figure
from rounds import FAULTS, ROW_SECONDS, TIMEOUT_SECONDS, Plan

from . import measure as pool

PRELOADED = "zhit with preload"
PEERS = ("zhit", PRELOADED, *pool.PEERS[1:])
# pebble checks its processes at this interval. A fault right after the start of the pool would always wait for a whole interval.
CHECK_SECONDS = 0.1
PAUSES = [CHECK_SECONDS * (number + 0.5) / LEAST_ROUNDS for number in range(LEAST_ROUNDS)]  # Before the fault, one for each round.

Outcome = Union[float, str]  # The seconds until a replacement has served a request, or what happens instead.
Results = dict[str, dict[str, Outcome]]  # For each fault and peer.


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

    recovering = [peer for peer, outcome in outcomes.items() if not isinstance(outcome, str)]
    # After a crash, pebble's time depends mostly on the pause. Only many rounds, with each pause equally often, give a useful margin.
    # A shortened run uses each pause once.
    runs_all_rounds = fault == "crash" and plan.row_seconds >= ROW_SECONDS
    if runs_all_rounds:
        plan = dataclasses.replace(plan, row_seconds=math.inf, group="a crash in Python")
    for peer, times in plan.in_turns(f"a {fault} in Python", recovering, turn, is_settled=lambda _: not runs_all_rounds).items():
        failures = times.count(math.inf)
        outcomes[peer] = f"no recovery in {failures} of the rounds" if failures else Figure.of(times)
    return outcomes


def measure(plan: Plan, python: Path) -> Results:
    return {fault: measure_fault(plan, python, fault) for fault in FAULTS}
