"""Web pages that use a server with one thread for each connection: directly, through HAProxy, and through zhit."""

import contextlib
import os
import shutil
import statistics
import subprocess
from concurrent.futures import ThreadPoolExecutor

from harness.build import RAW, ROOT
from harness.processes import LIMIT_SECONDS, running, status_kib, wait_for
from harness.rows import Case, Chart, Goal, Row
from harness.servers import zhit_fleet

SLOTS = 50
PAGES = 1000
BODY_PAGES = 10
BODY_BYTES = 20_000_000
PLACES = ("one core", "two cores")
HAPROXY = """global
  maxconn 4000
defaults
  mode tcp
  timeout connect 5s
  timeout client 60s
  timeout server 60s
listen pages
  bind unix@{ours}
  server one unix@{theirs}
"""


def compiled(bench, source, name, *words):
    program = bench.scratch / name
    if not program.exists():
        compiler = os.environ.get("CC", "cc").split()
        subprocess.run([*compiler, "-O2", "-pthread", "-o", program, source, *words], check=True)
    return program


@contextlib.contextmanager
def haproxy(bench, name, server):
    """Runs HAProxy in front of a server's Unix socket. Yields the path of HAProxy's socket, and its process."""
    path, settings = bench.scratch / f"{name}.haproxy", bench.scratch / f"{name}.cfg"
    settings.write_text(HAPROXY.format(ours=path, theirs=server))
    with running("haproxy", "-db", "-f", settings) as process:
        yield path, process


def median(program, path, *words, before=()):
    """Returns the median of the microseconds that raw/pages.c prints. `before` is a command that starts the program."""
    command = [*before, program, path, *map(str, words)]
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, timeout=LIMIT_SECONDS)
    return statistics.median(map(float, done.stdout.split()))


def on_core(number):
    """Returns a command that runs a program on the first or the second core; None if the machine has no such core."""
    cores = sorted(os.sched_getaffinity(0))
    return ("taskset", "-c", str(cores[number])) if number < len(cores) else None


def confine(processes, cores):
    """Lets all threads of these processes run only on these cores."""
    for process in processes:
        for thread in os.listdir(f"/proc/{process.pid}/task"):
            with contextlib.suppress(ProcessLookupError):
                os.sched_setaffinity(int(thread), cores)


def turn(bench, program, path, between):
    """Returns the medians of one round: microseconds, and milliseconds for `body`. The server runs on the first core. `between`: the
    processes between client and server."""
    found = {}
    cores = sorted(os.sched_getaffinity(0))
    for number, place in enumerate(PLACES):
        if before := on_core(number):
            confine(between, cores[:number + 1])
            found[f"call, {place}"] = median(program, path, "call", bench.args.requests, before=before)
            found[f"page, {place}"] = median(program, path, "page", PAGES, before=before)
            found[f"body, {place}"] = median(program, path, "page", BODY_PAGES, BODY_BYTES, before=before) / 1000
    return found


def memory(program, path, processes):
    """Sends a large page to each slot at once. Returns the largest memory of these processes in MiB."""
    with ThreadPoolExecutor(SLOTS) as clients:
        list(clients.map(lambda _: median(program, path, "page", 1, BODY_BYTES), range(SLOTS)))
    return {name: status_kib(process.pid, "VmHWM") / 1024 for name, process in processes.items()}


@contextlib.contextmanager
def serving(bench):
    pages = compiled(bench, RAW / "pages.c", "pages")
    server = (*on_core(0), compiled(bench, ROOT / "tests/support/site/server.c", "threads"))
    paths = {name: bench.scratch / f"{name}.sock" for name in ("straight", "zhit")}
    between = {"straight": []}
    with contextlib.ExitStack() as stack:
        stack.enter_context(running(*server, paths["straight"]))
        if shutil.which("haproxy"):
            paths["HAProxy"], process = stack.enter_context(haproxy(bench, "pages", paths["straight"]))
            between["HAProxy"] = [process]
        else:
            bench.report_missing("HAProxy", "apt-get install haproxy")
        worker = ("--slots", SLOTS, "--server", "--", *server)
        zhit = stack.enter_context(zhit_fleet(bench.zhit, bench.directory("z"), [worker], SLOTS))
        listener = stack.enter_context(running(bench.zhit, "client", "--listen", paths["zhit"], env=zhit.env))
        between["zhit"] = [zhit.broker, *zhit.workers, listener]
        for name, path in paths.items():
            wait_for(path.exists, f"the socket of {name}")
        turns = {name: lambda name=name: turn(bench, pages, paths[name], between[name]) for name in paths}
        yield turns | {"memory": lambda: memory(pages, paths["zhit"], {"worker": zhit.workers[0], "listener": listener})}


def rows(kind, what, unit):
    for place in PLACES:
        metric = f"{kind}, {place}"
        yield Row("straight", metric, f"{what}, {place}, plain socket", unit)
        for subject in ("HAProxy", "zhit"):
            yield Row(subject, metric, f"{what}, {place}, {subject}", unit, ("straight", metric))


def goals(kind, what, against, most):
    name = "a plain socket" if against == "straight" else against
    for place in PLACES:
        metric = f"{kind}, {place}"
        yield Goal(f"{what}, {place}, compared with {name}", ("zhit", metric), (against, metric), most=most)


SOCKETS = Case(
    name="sockets",
    title="A web server's pages and a server with a thread for each connection",
    how="Client and server are C programs on Unix sockets (`benches/compare/raw/pages.c`, `tests/support/site/server.c`). They share one "
        "core, or have one each; HAProxy and zhit run on the same cores. A call is a request of 64 bytes on an open connection. A page connects, "
        "makes five calls and closes. zhit also reserves a slot for each page, and HAProxy (`mode tcp`) does not. The large page sends one "
        f"body of 20 MB. The memory is the largest so far (VmHWM), after {SLOTS} large pages at once.",
    rows=(*rows("call", "a call", "µs"), *rows("page", "a page", "µs"), *rows("body", "a page with 20 MB", "ms"),
          *(Row("memory", name, f"memory of the {name}", "MiB") for name in ("worker", "listener"))),
    serving=serving,
    needs_loads=False,
    goals=(
        *goals("call", "a call", "straight", 1.1),
        *goals("page", "a page", "straight", 1.6),
        *goals("page", "a page", "HAProxy", 1.0),
        *goals("body", "a page with 20 MB", "straight", 1.1),
        *(Goal(f"memory of the {name}", ("memory", name), most=16, unit="MiB") for name in ("worker", "listener")),
    ),
    charts=(Chart("sockets", "A page of five calls, and a call", tuple(f"{kind}, {place}" for kind in ("call", "page") for place in PLACES)),),
)
