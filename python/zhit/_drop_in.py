"""Ctrl-C in a `ProcessPoolExecutor` whose servers ignore or handle SIGINT.

The standard class leaves Ctrl-C to the terminal, which signals every worker, and programs rely on that to let jobs finish their files.
zhit's servers are in another session, so the caller passes the signal on at the point where it would otherwise stop the jobs. It passes
nothing on while the program catches Ctrl-C and carries on, because the jobs of such programs have always finished."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Iterable
from typing import Protocol

from zhit._caller import jobs, places
from zhit._launch import exits


class Place(places.Place, Protocol):
    def pass_ctrl_c(self) -> bool: ...
    def close(self, is_interrupted: bool | None = None) -> None: ...


class Jobs(jobs.Jobs):
    """Waits for the running jobs after a first Ctrl-C, if the servers have their own way to treat it."""

    place: Place
    second_ctrl_c: BaseException | None = None  # Shared by all executors, so that an outer `with` block does not begin another wait.

    def release(self) -> None:
        if exits.is_interrupted() and sys.exc_info()[1] is not Jobs.second_ctrl_c and self.place.pass_ctrl_c():
            self.let_jobs_end()
        else:
            self.place.close()

    def let_jobs_end(self) -> None:
        try:
            self.wait()
        except BaseException as error:
            Jobs.second_ctrl_c = error
            self.place.close()
            raise
        self.place.close(is_interrupted=False)  # The servers have had their signal, and their exit handlers get the usual time.


def finish(engines: Iterable[jobs.Jobs]) -> None:
    """Runs at exit, for the executors that no `with` block has closed."""
    jobs.finish(engines)
    if not jobs.Exit.is_by_ctrl_c() or (Jobs.second_ctrl_c and Jobs.second_ctrl_c is getattr(sys, "last_value", None)):
        return
    signalled = [engine for engine in list(engines) if isinstance(engine, Jobs) and engine.place.pass_ctrl_c()]
    with contextlib.suppress(KeyboardInterrupt):  # The exit then stops the remaining servers.
        for engine in signalled:
            engine.cancel()
            engine.let_jobs_end()
