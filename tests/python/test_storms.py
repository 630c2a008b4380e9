"""Web processes start, fork and are killed, also during the start of their pool, and so are keepers, `zhit serve` and servers.
With preload, templates are killed and stopped, too.

Each page gets its own result from servers with its own settings, or one of zhit's errors. No call runs twice, no job gets lost, and nothing stays."""

import collections
import concurrent.futures
import contextlib
import importlib
import os
import random
import shutil
import signal
import sys
import threading
from pathlib import Path

import pytest
import zhit
from support import PATIENCE, equal, eventually, note_progress
from zhit._keeper import life

PROGRAMS = Path(__file__).parent / "programs/test_storms"
SEED = int(os.environ.get("ZHIT_STORM_SEED", "1"))
FAULTS, JOBS = (200, 20_000) if os.environ.get("ZHIT_STORM") == "full" else (30, 5000)
LONG = pytest.mark.release
STOP_AT, STOP_EVERY = 7, 30  # These faults stop the templates. The worker needs seconds to notice that, so short storms have none.

LIBRARY = """
import os, time

MODEL, LOADED_BY = os.environ["MODEL"], os.getpid()

class Counter:
    @classmethod
    def preload(cls):
        open(f"template-{os.getpid()}", "w").close()
    @classmethod
    def setup(cls):
        open(f"copied-{LOADED_BY}", "w").close()
        time.sleep(0.1)
    def __init__(self):
        self.count = 0
    def add(self, name):
        with open("calls", "a") as file:
            file.write(name + "\\n")
        self.count += 1
        return MODEL, name, self.count
"""


def processes(site, word):
    """Returns the processes of this site whose command line has this word."""
    mark, found = f"ZHIT_RUNTIME_DIR={site.env['ZHIT_RUNTIME_DIR']}".encode(), []
    for path in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if word in (path / "cmdline").read_bytes() and mark in (path / "environ").read_bytes().split(b"\0"):
                found.append(int(path.name))
    return sorted(found)


def pages(site):
    return [line.split(" ", 1) for line in (site.folder / "pages").read_text().splitlines()]


def templates(site, number):
    """Returns the templates that may get this signal. If one is stopped before its first copy, zhit waits for it, as for a slow start."""
    marks = ["template", "copied"] if number == signal.SIGSTOP else ["template"]
    return [pid for pid in processes(site, b"boot.py") if all((site.folder / f"{mark}-{pid}").exists() for mark in marks)]


def send(pids, number):
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def may_harm(pid, harmed):
    """A start fails for good if its last attempt dies, too, so the storm spares that one. `harmed` has the attempts of each keeper."""
    child = None
    with contextlib.suppress(OSError):
        while b"keeper.py" not in Path(f"/proc/{pid}/cmdline").read_bytes():
            child, pid = pid, int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])
        attempts = harmed.setdefault(pid, set())
        if len(attempts | {child}) >= life.ATTEMPTS:
            return False
        attempts.add(child)
    return True


@pytest.mark.parametrize("preload", [False, True], ids=["plain", "preload"])
@pytest.mark.parametrize("faults", [5, pytest.param(FAULTS, marks=LONG)])
def test_pages_survive_a_storm_of_kills(site, faults, preload):
    site.write("counter.py", LIBRARY)
    shutil.copy(PROGRAMS / "web.py", site.folder)
    site.write("pages", "")
    rng, harmed = random.Random(SEED), {}
    for step in range(faults):
        while len(processes(site, b"web.py")) < 3:
            process = site.start(
                sys.executable, "web.py", f"{SEED}-{step}-{rng.random()}", str(preload), log="web", env={"MODEL": rng.choice("ab")}
            )
            eventually("the process runs", lambda: process.pid in processes(site, b"web.py"))  # noqa: B023
        # Half of the faults hit a start, and the others a pool that serves.
        if rng.random() < 0.5:
            before = len(pages(site))
            eventually("a page is served", lambda: "served" in [text for _, text in pages(site)[before:]])  # noqa: B023
        else:
            eventually("a keeper runs", lambda: processes(site, b"keeper.py"))
        if preload and step % 2:
            number = signal.SIGSTOP if step % STOP_EVERY == STOP_AT else signal.SIGKILL
            found = eventually("a template runs", lambda: templates(site, number))  # noqa: B023
            send([pid for pid in found if may_harm(pid, harmed)], number)
            continue
        word = rng.choice([b"web.py", b"web.py", b"keeper.py", b"\0serve\0", b"boot.py"])
        found = processes(site, word)
        victims = found if rng.random() < 0.3 else rng.sample(found, len(found[:1]))
        victims = [pid for pid in victims if word in (b"web.py", b"keeper.py") or may_harm(pid, harmed)]
        send(victims, signal.SIGKILL)
        # Otherwise the next step could count dying processes, and start no new ones.
        eventually("the victims have died", lambda: not set(victims) & set(processes(site, word)))  # noqa: B023

    before = len(pages(site))
    eventually(
        "each process is served again",
        lambda: {int(pid) for pid, text in pages(site)[before:] if text == "served"} >= set(processes(site, b"web.py")),
    )
    site.write("stop", "")
    eventually("all processes have ended", lambda: not any(processes(site, word) for word in (b"web.py", b"keeper.py", b"boot.py")))
    equal([text for _, text in pages(site) if text.startswith("wrong")], [])
    equal(max(collections.Counter((site.folder / "calls").read_text().split()).values()), 1)
    assert "Traceback" not in site.log("web")
    print(collections.Counter(text for _, text in pages(site)))


WORKER = """
import os, time

LOG = os.open("runs", os.O_WRONLY | os.O_APPEND | os.O_CREAT)
LOADED_BY = os.getpid()

class Worker:
    @classmethod
    def is_here(cls):
        return True
    @classmethod
    def preload(cls):
        open(f"template-{os.getpid()}", "w").close()
    @classmethod
    def setup(cls):
        open(f"copied-{LOADED_BY}", "w").close()
    def work(self, number, fate):
        os.write(LOG, b"%d\\n" % number)
        if fate == "crash":
            os._exit(1)
        if fate == "slow":
            time.sleep(0.01)
        if fate == "hang":
            time.sleep(600)
        return number, os.getpid()
"""


@pytest.mark.parametrize("bursts", [12, pytest.param(100, marks=LONG)])
def test_no_job_runs_twice_or_gets_lost_while_servers_sleep_wake_and_reload(here, bursts):
    """The pauses between the bursts are about as long as `shrink_after`, so jobs meet servers that are just ending."""
    here.write("worker.py", WORKER)
    Worker, rng, results = importlib.import_module("worker").Worker, random.Random(SEED), []
    with zhit.Pool(Worker, processes=4, min_processes=0, shrink_after="50ms", timeout=PATIENCE) as pool:
        for burst in range(bursts):
            futures = [pool.submit(Worker.work, len(results) + number, "slow") for number in range(rng.choice([1, 3, 40]))]
            if burst % 4 == 1:
                os.kill(pool._place.running()["pid"], signal.SIGHUP)
            results += [future.result(PATIENCE) for future in futures]
            note_progress()
            if burst % 4 == 3:
                eventually("all servers sleep", lambda: pool.ask_all(Worker.is_here).asleep == 4)
            else:
                threading.Event().wait(rng.uniform(0.03, 0.07))
    equal([number for number, _ in results], list(range(len(results))))
    equal(sorted(map(int, Path("runs").read_text().split())), list(range(len(results))))


@pytest.mark.parametrize(
    ("jobs", "faults", "preload"),
    [(400, 2, False), (200, 2, True), pytest.param(JOBS, 8, False, marks=LONG), pytest.param(JOBS // 5, 8, True, marks=LONG)],
)
def test_no_job_runs_twice_or_gets_lost(here, jobs, faults, preload):
    """Some jobs crash, hang or are cancelled, while servers are killed."""
    here.write("worker.py", WORKER)
    Worker = importlib.import_module("worker").Worker

    kinds = ["crash"] * faults + ["hang"] * 2 + ["cancel"] * (jobs // 40) + ["kill"] * faults
    kinds += (["kill template"] * faults + ["stop template"] * (faults > STOP_AT)) * preload
    fates = dict(zip(random.Random(73).sample(range(jobs), len(kinds)), kinds))
    with zhit.Pool(Worker, processes=3, timeout=PATIENCE, grace=0.1, preload=preload, max_hits=20 if preload else None) as pool:
        impatient, futures = pool.options(timeout=0.5), []
        for number in range(jobs):
            fate = fates.get(number)
            futures.append((impatient if fate == "hang" else pool).submit(Worker.work, number, fate))
            if fate == "cancel":
                futures[-1].cancel()
        for number, future in enumerate(futures):
            assert concurrent.futures.wait([future], PATIENCE).done, number
            if fates.get(number) == "kill":
                with contextlib.suppress(zhit.Lost, ProcessLookupError):
                    os.kill(future.result()[1], signal.SIGKILL)
            if fates.get(number) in ("kill template", "stop template"):
                harm = signal.SIGKILL if fates[number] == "kill template" else signal.SIGSTOP
                send(templates(here, harm), harm)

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
    assert outcomes["cancelled"] and outcomes["killed"] <= faults, outcomes


STOPPED = """
import os, time, zhit

LOG = os.open("runs", os.O_WRONLY | os.O_APPEND | os.O_CREAT)

def work(number, fate):
    os.write(LOG, b"%d\\n" % number)
    while fate == "hang" or (fate == "notice" and not zhit.cancelled()):
        time.sleep(0.001)
    time.sleep(number % 3 / 1000)
    return number
"""


@pytest.mark.modes("program", "children")
@pytest.mark.parametrize("jobs", [400, pytest.param(JOBS, marks=LONG)])
def test_a_stop_ends_no_other_job(here, jobs):
    """Jobs are stopped while they wait, begin, run or end. Stopped jobs and others share their Hits."""
    here.write("stopped.py", STOPPED)
    work, rng = importlib.import_module("stopped").work, random.Random(SEED)
    kinds = ["hang"] * (jobs // 100) + ["notice"] * (jobs // 20) + ["race"] * (jobs // 4)
    fates = dict(zip(rng.sample(range(jobs), len(kinds)), kinds))
    with zhit.Executor(3) as executor:
        futures = [executor.submit(work, number, fates.get(number)) for number in range(jobs)]
        for number in sorted(fates):
            # The lead decides how far the job has come.
            lead = rng.randrange(6)
            assert concurrent.futures.wait(futures[: max(0, number - lead)][-1:], PATIENCE).not_done == set(), number
            executor.stop_job(futures[number])
        assert not concurrent.futures.wait(futures, PATIENCE).not_done

    runs = collections.Counter(map(int, Path("runs").read_text().split()))
    equal([number for number, count in runs.items() if count > 1], [])
    outcomes = collections.Counter()
    for number, future in enumerate(futures):
        if future.cancelled():
            assert number in fates and number not in runs, number
            outcomes["cancelled"] += 1
        elif (error := future.exception()) is None:
            assert fates.get(number) in (None, "race") and future.result() == number and number in runs, number
            outcomes["done first" if number in fates else "done"] += 1
        else:
            assert number in fates and type(error) is zhit.Failed and error.code == 125, (number, error)
            outcomes["killed" if "killed" in error.reason else "noticed" if number in runs else "not begun"] += 1
    print(dict(outcomes))
    assert outcomes["noticed"] + outcomes["killed"], "no stop has reached a running job"
