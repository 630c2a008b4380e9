"""20,000 jobs, of which some crash, hang or are cancelled, while servers are killed. No job runs twice, and none gets lost."""

# alone

import collections
import concurrent.futures
import contextlib
import importlib
import os
import random
import signal
from pathlib import Path

import pytest
import zhit
from support import PATIENCE, equal

SEED, JOBS, CRASHES, HANGS, CANCELS, KILLS, PROCESSES = 73, 20_000, 8, 2, 500, 8, 3
WORKER = """
import os, time

LOG = os.open("runs", os.O_WRONLY | os.O_APPEND | os.O_CREAT)

class Worker:
    def work(self, number, fate):
        os.write(LOG, b"%d\\n" % number)
        if fate == "crash":
            os._exit(1)
        if fate == "hang":
            time.sleep(600)
        return number, os.getpid()
"""


@pytest.mark.slow
def test_no_job_runs_twice_or_gets_lost(here):
    here.write("worker.py", WORKER)
    Worker = importlib.import_module("worker").Worker

    kinds = ["crash"] * CRASHES + ["hang"] * HANGS + ["cancel"] * CANCELS + ["kill"] * KILLS
    fates = dict(zip(random.Random(SEED).sample(range(JOBS), len(kinds)), kinds))
    with zhit.Pool(Worker, processes=PROCESSES, timeout=PATIENCE, grace=0.1) as pool:
        impatient, futures = pool.options(timeout=0.5), []
        for number in range(JOBS):
            fate = fates.get(number)
            futures.append((impatient if fate == "hang" else pool).submit(Worker.work, number, fate))
            if fate == "cancel":
                futures[-1].cancel()
        for number in sorted(number for number, fate in fates.items() if fate == "kill"):
            with contextlib.suppress(zhit.Lost, ProcessLookupError):
                os.kill(futures[number].result(PATIENCE)[1], signal.SIGKILL)
        assert not concurrent.futures.wait(futures, PATIENCE).not_done

    runs = collections.Counter(map(int, Path("runs").read_text().split()))
    equal([number for number, count in runs.items() if count > 1], [])
    outcomes = collections.Counter()
    for number, future in enumerate(futures):
        fate = fates.get(number)
        if future.cancelled():
            assert fate == "cancel" and number not in runs, number
            outcomes["cancelled"] += 1
        elif (error := future.exception()) is None:
            assert fate not in ("crash", "hang") and future.result()[0] == number and number in runs, number
            outcomes["done"] += 1
        else:
            assert isinstance(error, (zhit.Lost, zhit.Timeout) if fate == "hang" else zhit.Lost), (number, error)
            outcomes[fate if fate in ("crash", "hang") else "killed"] += 1
    print(dict(outcomes))
    assert outcomes["cancelled"] and outcomes["killed"] <= KILLS, outcomes
