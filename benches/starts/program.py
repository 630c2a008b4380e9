"""One turn of one peer: program.py PEER MEASURE JOBS [MODULE]... It prints a time in seconds. Each job imports the modules.

The children of spawn run the top level of this file, too. So only the functions import the peers."""

from __future__ import annotations

import sys
import time

TYPE_CHECKING = False  # To import `typing` here would shorten the import of each peer.
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

PROCESSES = 2
PRELOADED = "zhit with preload"


def preload_of(peer: str) -> list[str] | bool:
    """The template holds only the jobs' own module, because the peers that fork have not imported anything else either."""
    return ["starts.work"] if peer == PRELOADED else False


def load(peer: str) -> Callable[..., Any]:
    """Imports the peer, and returns a function that makes its executor."""
    if peer in ("zhit", PRELOADED):
        from zhit import Executor

        return lambda: Executor(PROCESSES, preload=preload_of(peer))
    if peer == "loky":
        import loky

        return lambda: loky.ProcessPoolExecutor(PROCESSES)
    if peer == "pebble":
        import pebble

        return lambda: pebble.ProcessPool(PROCESSES)
    import multiprocessing
    from concurrent.futures import ProcessPoolExecutor

    return lambda: ProcessPoolExecutor(PROCESSES, multiprocessing.get_context(peer))


def submitter(peer: str, executor: Any) -> Callable[..., Any]:
    """Returns a function that submits a job, and returns a function that waits for its result."""
    from starts.work import job

    if peer == "pebble":
        return lambda *modules: executor.schedule(job, modules).result
    if hasattr(executor, "apply_async"):
        return lambda *modules: executor.apply_async(job, modules).get
    return lambda *modules: executor.submit(job, *modules).result


def with_new_processes(peer: str) -> Any:
    """`max_tasks_per_child` of `ProcessPoolExecutor` can hang, so spawn and forkserver use `multiprocessing.Pool`."""
    if peer in ("zhit", PRELOADED):
        from zhit import Executor

        return Executor(PROCESSES, max_tasks_per_child=1, preload=preload_of(peer))
    if peer == "pebble":
        import pebble

        return pebble.ProcessPool(PROCESSES, max_tasks=1)
    import multiprocessing

    return multiprocessing.get_context(peer).Pool(PROCESSES, maxtasksperchild=1)


def time_of_import(peer: str, jobs: int, modules: list[str]) -> float:
    start = time.perf_counter()
    load(peer)
    return time.perf_counter() - start


def time_of_results(peer: str, jobs: int, modules: list[str]) -> float:
    """Lasts from the constructor until the last result."""
    make, start = load(peer), time.perf_counter()
    with make() as executor:
        submit = submitter(peer, executor)
        for result in [submit(*modules) for _ in range(jobs)]:
            result()
        return time.perf_counter() - start


def time_of_new_process(peer: str, jobs: int, modules: list[str]) -> float:
    """Returns 1 / throughput. The first jobs do not count, because they include the start of the pool."""
    with with_new_processes(peer) as executor:
        submit = submitter(peer, executor)
        for result in [submit(*modules) for _ in range(PROCESSES)]:
            result()
        start = time.perf_counter()
        pids = {result() for result in [submit(*modules) for _ in range(jobs)]}
        seconds = time.perf_counter() - start
    if len(pids) != jobs:
        raise SystemExit(f"cannot measure: {peer} has run {jobs} jobs in {len(pids)} processes")
    return seconds / jobs


if __name__ == "__main__":
    measure = {"import": time_of_import, "results": time_of_results, "new process": time_of_new_process}[sys.argv[2]]
    print(measure(sys.argv[1], int(sys.argv[3]), sys.argv[4:]))
