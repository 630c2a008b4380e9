"""`zhit.Executor` replaces a `ProcessPoolExecutor`. Functions and classes of the script reach its servers, and those of a `Pool`."""

# .ci/run installs tests/libraries/example/requirements.txt there.
# needs: ${XDG_CACHE_HOME:-$HOME/.cache}/zhit/examples/bin/django-admin

from pools import prepare
from support import ROOT, Site, cache, equal

ENGINE = """
import threading

lock, state = threading.Lock(), []

class Solver:
    def apply(self, function, *arguments):
        return function(*arguments)

def counter():
    return lambda: (lock.locked(), state.append(1), len(state))[2]
"""

# It has no main guard.
FUNCTIONS = """
import dataclasses, enum, functools, os, pickle, threading, zhit, engine
from support import equal, raises

print("begins", flush=True)
MODEL, SCALE, SEEN, LOCK = None, 2, [], threading.Lock()

@dataclasses.dataclass
class Point:
    x: int

class Color(enum.Enum):
    RED = 1

class Odd(Exception):
    pass

def load(name):
    global MODEL
    MODEL = name

def scaled(point):
    return Point(point.x * SCALE) if isinstance(point, Point) else None

@functools.lru_cache
def fibonacci(n):
    return n if n < 2 else fibonacci(n - 1) + fibonacci(n - 2)

def see(item):
    SEEN.append(item)
    return SEEN

def fail():
    raise Odd(7)

def locked():
    return LOCK.locked()

def late():
    return LATE

def closures(run):
    items = []
    count = lambda: len(items)
    equal(run(count), 0)
    items.append(1)
    equal(run(count), 1)

def check(run):
    global SCALE, LATE
    SCALE = 2
    equal(run(scaled, Point(3)), Point(6))
    SCALE = 5
    equal(run(scaled, Point(3)), Point(15))
    equal(run(lambda color: (color, scaled(Point(1)), scaled), Color.RED), (Color.RED, Point(5), scaled))
    equal(run(functools.partial(fibonacci, 30)), 832040)
    equal([run(see, 1), run(see, 2)], [[1], [1, 2]])
    equal([run(engine.counter()), run(engine.counter())], [1, 2])
    equal(pickle.loads(run(pickle.dumps, Point(4))), Point(4))
    equal(run(lambda: pickle.loads(pickle.dumps((scaled, Color.RED)))), (scaled, Color.RED))
    closures(run)
    with raises(Odd, "7") as caught:
        run(fail)
    assert "raise Odd(7)" in str(caught[0].__cause__)
    with raises(TypeError, "cannot copy the global LOCK"):
        run(locked)
    with raises(NameError):
        run(late)
    LATE = 1
    equal(run(late), 1)
    del LATE

with zhit.Executor(1, initializer=load, initargs=["german"]) as executor:
    check(lambda *arguments: executor.submit(*arguments).result())
    equal(executor.submit(lambda: MODEL).result(), "german")
    executor.submit(print, "from a job").result()
with zhit.Pool(engine.Solver) as pool:
    check(functools.partial(pool.call, "apply"))
"""

# The servers run this script, and must not get a second `Point`.
SERVED = """
import dataclasses, threading, zhit
from support import equal

LOCK = threading.Lock()

@dataclasses.dataclass
class Point:
    x: int

def locked():
    return LOCK.locked()

class Solver:
    def apply(self, function):
        return isinstance(result := function(), Point), result

if __name__ == "__main__":
    def guarded():
        return Point(2)

    for arguments in {}, {"in_process": True}:
        with zhit.Pool(Solver, **arguments) as pool:
            equal([pool.call("apply", each) for each in (locked, lambda: Point(1), guarded)], [(False, False), (True, Point(1)), (True, Point(2))])
"""

LIFE = """
import concurrent.futures, itertools, os, pathlib, signal, subprocess, sys, time, zhit
from concurrent.futures import BrokenExecutor
from pools import wait_for_end
from support import PATIENCE, equal, eventually, raises

has_children = "ZHIT_CHILD_SERVERS" in os.environ
owner = os.getpid if has_children else os.getppid

def hang(name):
    pathlib.Path(name).touch()
    time.sleep(1000)

def load():
    global LOADER
    LOADER = os.getpid()

def named():
    return zhit.Executor(1, initializer=load, pool="shared")

if sys.argv[1:]:
    with named() as executor:
        print(executor.submit(lambda: LOADER).result())
    sys.exit()

for kind, name, value in (ValueError, "max_workers", 0), (TypeError, "initializer", 1), (ValueError, "max_tasks_per_child", 0):
    with raises(kind, name):
        zhit.Executor(**{name: value})

with zhit.Executor(2) as executor, zhit.Executor(2) as other:
    assert isinstance(executor, concurrent.futures.Executor)
    assert executor.submit(owner).result() != other.submit(owner).result()
    futures = [executor.submit(signal.raise_signal, signal.SIGKILL) if n == 3 else executor.submit(abs, -n) for n in range(8)]
    assert isinstance(futures.pop(3).exception(), zhit.Lost)
    equal([future.result() for future in futures], [0, 1, 2, 4, 5, 6, 7])
    equal(list(executor.map(pow, range(10), itertools.repeat(2), chunksize=3)), [n * n for n in range(10)])
    equal(list(executor.map(lambda n: -n, range(5), chunksize=2)), [0, -1, -2, -3, -4])
    equal(list(itertools.islice(executor.map(abs, itertools.count(), buffersize=2), 5)), [0, 1, 2, 3, 4])
    executor.map(os.mkdir, [f"unread{n}" for n in range(40)], buffersize=2)
equal(len(list(pathlib.Path().glob("unread*"))), 40)
with raises(RuntimeError, "after shutdown"):
    executor.submit(abs, 1)

with zhit.Executor(1, timeout=1) as executor:
    late, next_one = executor.submit(hang, "late"), executor.submit(abs, -1)
    assert isinstance(late.exception(), zhit.Timeout)
    equal(next_one.result(), 1)

with zhit.Executor(1, max_tasks_per_child=2) as executor:
    pids = [future.result() for future in [executor.submit(os.getpid) for _ in range(4)]]
    assert pids[0] == pids[1] != pids[2] == pids[3], pids

with zhit.Executor(1, initializer=int, initargs=("x",)) as executor:
    with raises(BrokenExecutor, "initializer has raised ValueError"):
        executor.submit(abs, 1).result()
    with raises(BrokenExecutor):
        executor.submit(abs, 1)

with zhit.Executor(1) as executor:
    pid = executor.submit(os.getpid).result()
    running = executor.submit(hang, "running")
    eventually("the job runs", pathlib.Path("running").exists)
    waiting = executor.submit(abs, 1)
    with raises(concurrent.futures.TimeoutError):
        next(executor.map(abs, [1], timeout=0.01))
    executor.shutdown(wait=False)
    executor.terminate_workers()
    assert isinstance(running.exception(PATIENCE), zhit.Lost) and waiting.cancelled()
    wait_for_end(pid)

wait_for_end(zhit.Executor(1).submit(os.getpid).result())

with named() as executor:
    pid = executor.submit(os.getpid).result()
    equal(int(subprocess.check_output([sys.executable, __file__, "other"])) == pid, not has_children)

zhit.Executor(1).submit(print, "at the exit")
"""

# Nobody calls `shutdown` or `close`.
EXITS = """
import atexit, multiprocessing, os, zhit, engine

def with_executor():
    global executor
    executor = zhit.Executor(1)
    executor.map(os.mkdir, [f"made/{os.getpid()}-{n}" for n in range(3)])

def with_pool():
    pool = zhit.Pool(engine.Solver)
    for n in range(3):
        pool.submit("apply", os.mkdir, f"made/{n}")

os.mkdir("made")
for target in with_executor, with_pool:
    child = multiprocessing.get_context("fork").Process(target=target)
    child.start()
    child.join()
    print(len(os.listdir("made")))
with_executor()
atexit.register(lambda: print(len(os.listdir("made"))))
"""

with Site() as site:
    prepare(site)
    site.env["PYTHONPATH"] += f":{ROOT / 'tests/libraries'}"
    python = cache("examples") / "bin/python"
    site.write("engine.py", ENGINE)
    equal(site.run(python, site.write("functions.py", FUNCTIONS)), "begins\nfrom a job\n")
    equal(site.run(python, site.write("served.py", SERVED)), "")
    equal(site.run(python, site.write("exits.py", EXITS)), "3\n6\n9\n")
    equal(site.log("run"), "")
    equal(site.run(python, site.write("life.py", LIFE), seconds=120), "at the exit\n")
