"""The five questions that docs/benchmarks.md answers: their rows, and the verdicts that we draw from them."""

from __future__ import annotations

import math
from dataclasses import dataclass

from c_server import measure as c
from forwarded import measure as forwarded
from full import measure as full
from jobs import measure as jobs
from pool import CALLS, recovery
from pool import measure as pool
from real import measure as real
from rounds import Sizes
from roundtrip import measure as roundtrip
from rpc import chart, tls
from rpc import measure as rpc
from shell import measure as shell
from starts import measure as starts
from starts import program
from tally import Task

# The ranges of a ratio that a verdict may take for granted. A test fails if new figures leave them, so that someone rewrites the verdict.
ANY, FASTER, CLOSE, SLOWER = (0, math.inf), (0, 1), (2 / 3, 3 / 2), (1, math.inf)
SIZES = Sizes()
EXECUTOR = "zhit.Executor"
LARGE = f"{SIZES.large_bytes / 1e6:g} MB"


@dataclass(frozen=True)
class Row:
    label: str
    title: str  # The name under which it is measured.
    assumed: tuple[float, float] = ANY
    subject: str = "zhit"
    peers: tuple[str, ...] = ()  # The fastest of these is the best alternative. By default, all peers of the row compete.
    headline: str = ""  # Its label in the README, which shows only such rows. zhit must run with its default settings.


@dataclass(frozen=True)
class Question:
    task: Task
    gist: str  # The verdict in a few words.
    setup: str
    rows: tuple[Row, ...]
    premises: tuple[Row, ...]  # The verdict also relies on these rows, but only benches/results.md shows them.
    verdict: str
    explanation: str = ""  # Comes before the verdict.
    picture: str = ""

    @property
    def main_rows(self) -> tuple[Row, ...]:
        return (*self.rows, *self.premises)


def from_client(label: str, row: str, language: str, assumed: tuple[float, float] = ANY, headline: str = "") -> Row:
    return Row(f"{label}, from {language}", rpc.title(row, language), assumed, headline=headline)


def over_tls(scene: tls.Scene, language: str, assumed: tuple[float, float] = ANY) -> Row:
    return Row(scene.title(language), scene.title(language), assumed)


def with_later(scene: tls.Scene, language: str, peer: str, assumed: tuple[float, float]) -> Row:
    return Row(f"with `later`, against {peer}", scene.title(language), assumed, tls.LATER, (peer,))


def broadcast_to(workers: int, is_headline: bool = False) -> Row:
    title = shell.broadcast_title(workers)
    return Row(title, title, FASTER, headline=title if is_headline else "")


NATIVE = Question(
    Task.NATIVE,
    gist="faster than gRPC; faster than Ice for a single call, but only on some machines for a whole web request",
    setup=f"zhit, ZeroC Ice and gRPC serve the same C++ class, and each web request reserves a thread for {rpc.CALLS} calls.",
    rows=(
        from_client("web request", rpc.WEB_REQUEST, rpc.PYTHON, CLOSE, "local web request from Python to C++"),
        Row("the same, on one core", rpc.title(rpc.ON_ONE_CORE, rpc.PYTHON), SLOWER),
        from_client("web request", rpc.WEB_REQUEST, rpc.JAVA, (1 / 2, 3 / 2)),
        over_tls(tls.ALONE, rpc.JAVA, SLOWER),
        with_later(tls.ALONE, rpc.JAVA, rpc.ICE, FASTER),
        with_later(tls.ALONE, rpc.JAVA, tls.ASYNCHRONOUS, CLOSE),
        over_tls(tls.DISTANT, rpc.JAVA, SLOWER),
        with_later(tls.DISTANT, rpc.JAVA, rpc.ICE, (0, 1 / 3)),
        with_later(tls.DISTANT, rpc.JAVA, tls.ASYNCHRONOUS, CLOSE),
    ),
    premises=(
        from_client(f"web request, {rpc.PAGES} at a time", f"web request, {rpc.PAGES} at a time", rpc.PYTHON, SLOWER),
        *(Row(f"against gRPC, from {name}", rpc.title(rpc.WEB_REQUEST, name), FASTER, peers=(rpc.GRPC,)) for name in rpc.COMPARED),
        from_client("one call", rpc.CALL, rpc.PYTHON, FASTER),
        from_client("one call", rpc.CALL, rpc.JAVA, FASTER),
        from_client(f"echo of {LARGE}", f"echo of {LARGE}", rpc.PYTHON, FASTER),
        over_tls(tls.CROWD, rpc.JAVA, SLOWER),
        with_later(tls.CROWD, rpc.JAVA, tls.ASYNCHRONOUS, SLOWER),
        over_tls(tls.CROWD, rpc.PYTHON, SLOWER),
        over_tls(tls.ALONE, rpc.PYTHON, SLOWER),
        with_later(tls.ALONE, rpc.PYTHON, rpc.ICE, FASTER),
        with_later(tls.DISTANT, rpc.PYTHON, rpc.ICE, (0, 1 / 3)),
        Row("web request in C", c.title("web request"), CLOSE, c.PROCESSES),
        Row("one call in C", c.title("call"), FASTER, c.PROCESSES),
        Row("2 ms web request in C, with a full pool", full.title(full.Load(8, 2), "C"), CLOSE),
        Row("new connection to an unchanged Redis", forwarded.CONNECTION, SLOWER),
    ),
    explanation=(
        "A single call is faster than Ice's, but don't count on a lead for a short web request: zhit has won those rows on some machines "
        "and lost them on others. Reserving a thread takes CPU time, so from Python, zhit loses on one core or with many callers. Ice hands "
        "each call from thread to thread, so it falls behind on a machine where waking another core is slow."
    ),
    verdict=(
        "Over TLS, Ice wins call by call, because the listener relays each one. "
        "[`later`](../libraries/reference.md#send-calls-together) takes a third of Ice's time at a distance. Ice's asynchronous calls "
        "match that, and beat it from Java on loopback. **Choose Ice or gRPC** if your "
        "library is thread-safe and doesn't crash, or if your callers use a language for which zhit has no client. **Choose HAProxy** if "
        "you only need to spread many short connections over servers that manage themselves."
    ),
    picture=f"![{chart.TITLE}]({chart.FILE})",
)

CLASS = Question(
    Task.CLASS,
    gist="close to the tools that keep state, but slower than a stateless process pool",
    setup=(
        f"A web request creates an object, makes {CALLS} calls and closes it. pebble and ProcessPoolExecutor keep no state, so they run "
        "all of that *as one job*."
    ),
    rows=(
        Row(
            "web request with empty calls",
            pool.TITLES["web request"],
            CLOSE,
            peers=pool.STATEFUL,
            headline="web request to a Python object",
        ),
        Row("the same, against one job", pool.TITLES["web request"], SLOWER, peers=pool.STATELESS),
        Row("web request that renders a PDF", pool.TITLES["pdfium"], CLOSE),
        Row("recovery from a crash", recovery.title("crash"), SLOWER, headline="recovery from a crash in Python"),
    ),
    premises=(
        Row("2 ms calls in a full pool, keeping state", full.title(full.SHORT_PAGES, "Python"), CLOSE, peers=pool.STATEFUL),
        Row(f"DataFrame of {SIZES.frame_rows:,} rows", pool.TITLES["frame"], FASTER),
        Row("small matplotlib chart, against one job", str(real.SMALL_CHART), SLOWER),
    ),
    verdict=(
        "The overhead hardly shows once a web request takes tens of milliseconds, as a PDF does. After a crash, the new server "
        "imports your library again, unless you use [`preload`](preload.md). **Choose pebble** if the whole request "
        "fits into one short function. **Choose Pyro5** if your class is thread-safe and doesn't crash, and **a plain lock** if it is also "
        "rarely busy."
    ),
)

JOBS = Question(
    Task.JOBS,
    gist="close to a process pool from 2 ms per job, but slower to start",
    setup=(
        "`zhit.Executor` runs jobs on two servers that import the code themselves, as with spawn. "
        "pebble and ProcessPoolExecutor fork the caller instead."
    ),
    rows=(
        Row("2 ms job in `map`", str(jobs.Batch("map", 2, 1, 0)), CLOSE, EXECUTOR, headline="2 ms job, on two processes"),
        Row("empty `submit(f).result()`", str(jobs.Batch("submit(f).result()", 0, 1, 0)), CLOSE, EXECUTOR),
        Row("first result of a new pool", starts.FIRST, SLOWER),
    ),
    premises=(
        Row("25 ms job in `map`", str(jobs.Batch("map", 25, 1, 0)), CLOSE, EXECUTOR),
        Row(f"empty job with `chunksize={jobs.CHUNKSIZE}`", str(jobs.Batch("map", 0, jobs.CHUNKSIZE, 0)), SLOWER, EXECUTOR),
        Row("first result, with `preload`", starts.FIRST, SLOWER, program.PRELOADED),
    ),
    verdict=(
        "**Choose ProcessPoolExecutor or pebble** for many tiny jobs in chunks, and for scripts that finish within a second. "
        "pebble also survives crashes and enforces deadlines. zhit is worth its overhead if you need a [sandbox](sandbox.md), "
        "[memory limits](memory.md) or one pool for several programs."
    ),
)

SHELL = Question(
    Task.SHELL,
    gist="slower than gearman and socat",
    setup="Each row times a whole command against a running server, which starts `cat` for each call or body.",
    rows=(
        Row("call through `cat`", shell.CALL, SLOWER, headline="shell command that calls `cat`"),
        Row(f"{LARGE} from a file", shell.FROM_FILE, SLOWER),
    ),
    premises=(
        Row(f"{LARGE} between two pipes", shell.PIPED, SLOWER),
        Row(f"{LARGE}, encrypted", shell.ENCRYPTED, CLOSE),
        Row("round trip through a broker", roundtrip.BROKER, SLOWER),
    ),
    verdict=(
        "**Choose socat** to move bytes to one known server, **gearman** for background jobs that may safely run again, and **NATS** for "
        "plain messages. Choose zhit if scripts should share a program that is slow to start, or if a request must never run twice."
    ),
)

BROADCASTS = Question(
    Task.BROADCASTS,
    gist="faster than pdsh, but needs running workers",
    setup="`zhit broadcast` and pdsh both run `echo` in local shells, so the times include neither SSH nor a network.",
    rows=(broadcast_to(SIZES.broadcast_workers[1], is_headline=True),),
    premises=tuple(map(broadcast_to, SIZES.broadcast_workers[::2])),
    verdict=(
        "**Choose pdsh** if your hosts don't run zhit anyway, because it needs only SSH. Choose zhit to reach every worker rather than "
        "every host, and to learn which ones froze or died."
    ),
)

QUESTIONS = (NATIVE, CLASS, JOBS, SHELL, BROADCASTS)
MAIN_ROWS = frozenset(row.title for question in QUESTIONS for row in question.main_rows)
