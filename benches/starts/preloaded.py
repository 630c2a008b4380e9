"""One turn with preloaded modules: preloaded.py PEER MEASURE NUMBER [MODULE]... It prints a time in seconds, or a size in bytes."""

from __future__ import annotations

import contextlib
import importlib
import multiprocessing
import signal
import sys
import time
from pathlib import Path
from statistics import median

import zhit

PROCESSES, SHARERS = 2, 8
LINES, CURVES = 60, 100  # Of the PDF.


def time_of_job(peer: str, jobs: int, modules: list[str]) -> float:
    """Returns 1 / throughput, with a new process for each job. The first jobs do not count, because they include the start of the pool."""
    modules = [*modules, "pool.library", "starts.work"]
    *_, library, work = map(importlib.import_module, modules)
    data = library.document(LINES, CURVES)
    with contextlib.ExitStack() as stack:
        if peer == "zhit":
            executor = stack.enter_context(zhit.Executor(PROCESSES, max_tasks_per_child=1, sandbox=True, preload=modules))
        else:
            multiprocessing.set_forkserver_preload(["__main__", *modules])
            pool = stack.enter_context(multiprocessing.get_context(peer).Pool(PROCESSES, maxtasksperchild=1))

        def run(count: int) -> list[int]:
            return list(executor.map(work.render, [data] * count)) if peer == "zhit" else pool.map(work.render, [data] * count, 1)

        run(2 * PROCESSES)
        start = time.perf_counter()
        pids = set(run(jobs))
        seconds = time.perf_counter() - start
    if len(pids) != jobs:
        raise SystemExit(f"cannot measure: {peer} has run {jobs} jobs in {len(pids)} processes")
    return seconds / jobs


def time_after_crash(peer: str, crashes: int, modules: list[str]) -> float:
    """Returns how much longer the first page after a crash takes than the next ones."""
    with zhit.Pool("starts.work:Model", preload=modules if peer == "zhit" else False) as pool:

        def page() -> float:
            start = time.perf_counter()
            pool.call("use", *modules)
            return time.perf_counter() - start

        delays = []
        for _ in range(crashes):
            page()
            usual = page()
            with contextlib.suppress(zhit.Lost):
                pool.call("end", signal.SIGKILL)
            delays.append(page() - usual)
    return median(delays)


def memory_of_servers(peer: str, size: int, modules: list[str]) -> int:
    """Returns the proportional size of the servers and their template, after each server has read the whole array."""
    with zhit.Pool("starts.work:Model", processes=SHARERS, preload=peer == "zhit", setup_args=[size]) as pool:
        pids = {pid for pair in pool.ask_all("read").results.values() for pid in pair}
        if len(pids) != SHARERS + (peer == "zhit"):
            raise SystemExit(f"cannot measure: {len(pids)} processes have the array")
        return sum(int(Path(f"/proc/{pid}/smaps_rollup").read_text().partition("Pss:")[2].split()[0]) * 1024 for pid in pids)


if __name__ == "__main__":
    measure = {"job": time_of_job, "crash": time_after_crash, "memory": memory_of_servers}[sys.argv[2]]
    print(measure(sys.argv[1], int(sys.argv[3]), sys.argv[4:]))
