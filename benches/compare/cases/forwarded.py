"""Programs that know nothing of zhit: their bytes pass the worker, as they pass HAProxy."""

import contextlib
import os
import re
import shutil
import subprocess

from harness.build import RAW, ROOT
from harness.processes import LIMIT_SECONDS, running, wait_for
from harness.rows import Case, Goal, Row
from harness.servers import zhit_fleet

from .pages import BODY_BYTES, BODY_PAGES, compiled, haproxy, median

CLIENTS = 50
SLOTS = CLIENTS + 2  # redis-benchmark first asks for the settings of the server.
BARE = {"threads": "a thread for each slot", "loop": "one loop"}
WEB_SERVER = """global
  maxconn 4000
defaults
  mode http
  timeout client 60s
listen pages
  bind unix@{path}
  http-request return status 200 content-type text/plain string "a page"
"""


def output(*words, **env):
    done = subprocess.run([str(word) for word in words], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, check=True,
                          env=dict(os.environ, **env), timeout=LIMIT_SECONDS)
    return done.stdout


def redis(bench, path):
    """Returns the microseconds of a request."""
    count = 20 * bench.args.requests
    table = output("redis-benchmark", "-s", path, "-c", CLIENTS, "-n", count, "-t", "get", "--csv")
    return 1e6 / float(table.splitlines()[-1].split(",")[1].strip('"'))


def ab(bench, shim, path):
    """Returns the microseconds of a page."""
    text = output("ab", "-q", "-c", CLIENTS, "-n", bench.args.requests, "http://127.0.0.1/", LD_PRELOAD=str(shim), UNIX_SOCKET=str(path))
    if not re.search(r"^Failed requests: +0$", text, re.MULTILINE):
        raise RuntimeError("pages have failed")
    return 1e6 / float(re.search(r"^Requests per second: +([\d.]+)", text, re.MULTILINE)[1])


@contextlib.contextmanager
def serving(bench):
    needed = {"haproxy": "haproxy", "redis-server": "redis-server", "redis-benchmark": "redis-tools", "ab": "apache2-utils"}
    lacking = [package for program, package in needed.items() if not shutil.which(program)]
    if lacking:
        bench.report_missing(", ".join(lacking), f"apt-get install {' '.join(lacking)}")
        yield {}
        return
    pages = compiled(bench, RAW / "pages.c", "pages")
    server = compiled(bench, ROOT / "tests/support/site/server.c", "threads")
    shim = compiled(bench, RAW / "unix.c", "unix.so", "-shared", "-fPIC")
    servers = {name: bench.scratch / f"{name}.server" for name in ("redis", "web", "body")}
    settings = bench.scratch / "web.cfg"
    settings.write_text(WEB_SERVER.format(path=servers["web"]))
    redis_server = ("redis-server", "--port", 0, "--unixsocket", servers["redis"], "--save", "", "--dir", bench.scratch)
    with contextlib.ExitStack() as stack:
        stack.enter_context(running(*redis_server))
        stack.enter_context(running("haproxy", "-db", "-f", settings))
        stack.enter_context(running(server, servers["body"]))
        for name, path in servers.items():
            wait_for(path.exists, f"the server {name}")
        workers = [("--pool", name, "--slots", SLOTS, "--framing", "raw", "--connect", path) for name, path in servers.items()]
        workers.append(("--pool", "frames", "--slots", SLOTS, "--connect", servers["body"]))
        zhit = stack.enter_context(zhit_fleet(bench.zhit, bench.directory("z"), workers, SLOTS * len(workers)))
        paths = {}
        for name, path in servers.items():
            paths["HAProxy", name], _ = stack.enter_context(haproxy(bench, name, path))
            paths["zhit", name] = bench.scratch / f"{name}.zhit"
            listener = ("listen", "--pool", name, "--framing", "raw", paths["zhit", name])
            stack.enter_context(running(bench.zhit, *listener, env=zhit.env))
        frames = bench.scratch / "frames.zhit"
        stack.enter_context(running(bench.zhit, "listen", "--pool", "frames", frames, env=zhit.env))
        bare = compiled(bench, RAW / "handover.c", "handover")
        for way in BARE:
            paths[way, "web"] = bench.scratch / f"{way}.bare"
            stack.enter_context(running(bare, way, paths[way, "web"], servers["web"]))
        for path in (*paths.values(), frames):
            wait_for(path.exists, path.name)

        def body(path):
            return median(pages, path, "page", BODY_PAGES, BODY_BYTES) / 1000

        def turn(subject):
            return {"redis": redis(bench, paths[subject, "redis"]), "web": ab(bench, shim, paths[subject, "web"]),
                    "body": body(paths[subject, "body"])}

        turns = {way: lambda way=way: {"web": ab(bench, shim, paths[way, "web"])} for way in BARE}
        yield turns | {"HAProxy": lambda: turn("HAProxy"), "zhit": lambda: turn("zhit") | {"frames": body(frames)}}


def rows(metric, what, unit):
    return (Row("HAProxy", metric, f"{what}, HAProxy", unit),
            Row("zhit", metric, f"{what}, zhit", unit, ("HAProxy", metric)))


FORWARDED = Case(
    name="forwarded",
    title="Programs that know nothing of zhit",
    how=f"The worker connects to a server that already runs (`--connect`), so all bytes pass the worker, as they pass HAProxy (`mode "
        f"tcp`). `redis-benchmark` sends requests over {CLIENTS} connections. `ab` opens a connection for each page, {CLIENTS} at a time, "
        "and zhit reserves a slot for each. *Bare C* only passes connections from one process to another, which forwards their bytes "
        "(`benches/compare/raw/handover.c`). The body of 20 MB goes to a server with a thread for each connection, once with `--framing "
        "raw`, and once in the frames of zhit.",
    rows=(*rows("redis", "a request of redis-benchmark", "µs"), *rows("web", "a page of ab", "µs"),
          *(Row(way, "web", f"a page of ab, bare C, {how}", "µs", ("HAProxy", "web")) for way, how in BARE.items()),
          *rows("body", "a body of 20 MB", "ms"),
          Row("zhit", "frames", "a body of 20 MB, zhit, in frames", "ms", ("HAProxy", "body"))),
    serving=serving,
    needs_loads=False,
    goals=(
        Goal("a request of redis-benchmark, compared with HAProxy", ("zhit", "redis"), ("HAProxy", "redis"), most=1.3),
        Goal("a page of ab, compared with HAProxy", ("zhit", "web"), ("HAProxy", "web"), most=1.3),
        Goal("a body of 20 MB, compared with HAProxy", ("zhit", "body"), ("HAProxy", "body"), most=1.3),
        Goal("a body of 20 MB in frames, compared with HAProxy", ("zhit", "frames"), ("HAProxy", "body"), most=1.3),
    ),
)
