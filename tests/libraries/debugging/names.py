"""Errors, reports, logs, screens and metrics name the method, for C and Python and on each route. They never have its arguments."""
# needs: cc

import contextlib
import re
import sys
import urllib.request

from documents import lines_of, report_of, servers
from support import ROOT, Site, equal, eventually, free_port, limits, raises

sys.path.insert(0, str(ROOT / "python"))
import zhit

CALLS = 300  # The memory of a loan has only the last 64.


def page(pool, **options):
    return zhit.Pool(address=address, pool=pool, **options).open()


def logged(pool):
    lines = [line for line in lines_of(site.log("access")) if line["pool"] == pool]
    return {(line.get("method"), line.get("status"), line.get("raised")) for line in lines}


def totals(pool):
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{port}/metrics") as reply:
        found = re.findall(rf'zhit_method_(\w+)_total{{pool="{pool}",worker="\w+",method="(.+)"}} (\S+)', reply.read().decode())
    return {(method, what): float(value) for what, method, value in found if float(value) and method not in ("__init__", "create")}


def calls_errors_and_a_crash(pool, has_reports):
    with page(pool) as library:
        doc = library.create()
        equal({doc.size() for _ in range(CALLS)}, {0})
        with raises(Exception, "confidential"):
            library.fail("confidential")
        with raises(AttributeError):
            library.confidential()
        with raises(zhit.Lost, "during Doc.merge, the server") as caught:
            doc.merge(doc)
    if has_reports:
        assert ", method Doc.merge" in report_of(site, caught[0])
    wanted = {("Doc.size", "ok", None), ("fail", "ok", "Broken"), ("Doc.merge", "lost", None)}
    eventually(f"the access log of {pool} has the calls", lambda: wanted <= logged(pool))


def check_totals(pool):
    eventually(f"the metrics of {pool} have the crash", lambda: ("Doc.merge", "crashes") in totals(pool))
    found = totals(pool)
    assert found["Doc.size", "seconds"] > 0
    counts = {key: count for key, count in found.items() if key[1] != "seconds"}
    ones = [("fail", "calls"), ("fail", "raised"), ("Doc.merge", "calls"), ("Doc.merge", "crashes")]
    equal(counts, {("Doc.size", "calls"): CALLS, **dict.fromkeys(ones, 1)})


def a_hang(pool):
    for seconds in limits(1):
        with contextlib.suppress(zhit.Timeout), page(pool, timeout=seconds) as library:
            doc = library.create()
            with raises(zhit.Timeout, f"during Doc.hang, the deadline of {seconds}s passed"):
                doc.hang()
            break
    eventually("the log has the deadline", lambda: "during Doc.hang, the deadline" in site.log("worker"))
    eventually("the access log has it", lambda: ("Doc.hang", "deadline", None) in logged(pool))
    eventually("the metrics have it", lambda: totals(pool).get(("Doc.hang", "deadlines")) == 1)
    eventually("a report has it", lambda: any(", method Doc.hang" in path.read_text() for path in (site.folder / pool).iterdir()))


def a_kill(pool):
    with page(pool) as library, raises(zhit.Lost, "the usual cause is a lack of memory; its last known size was") as caught:
        library.die()
    assert "zhit has not sent it" in report_of(site, caught[0])


def a_running_call(pool):
    code = f"import zhit\nwith zhit.Pool(address={address!r}, pool={pool!r}, timeout=None).open() as library: library.create().hang()"
    site.start(sys.executable, "-c", code)
    hits = ("zhit", "ping", "--hits", "--pool", pool)
    eventually("the table has the method", lambda: "  Doc.hang: " in site.run(*hits, code=None))
    equal([hit["method"] for hit in lines_of(site.run(*hits, "--format", "json"))], ["Doc.hang"])


with Site() as site:
    commands, log, port = servers(site), ("--slots", "1", "--access-log", "access.log"), free_port()
    site.start("zhit", "metrics", str(port))
    site.worker("--pool", "recorded", *log, "--record", "records", "--server", "--", *commands["c"])  # It lends no connection.
    for pool, command in commands.items():
        site.worker("--pool", pool, *log, "--processes", "1", "--crashes", pool, "--server", "--", *command)
        site.start(*command, far := f"tcp://127.0.0.1:{free_port()}")
        site.worker("--pool", f"far-{pool}", *log, "--connect", far)
    address = site.listener("--wait", "60s")
    pools = "c", "recorded", "python", "far-c", "far-python"
    for pool in pools:
        calls_errors_and_a_crash(pool, has_reports="far" not in pool)
    for pool in pools:
        check_totals(pool)
    for pool in commands:
        a_hang(pool)
        a_kill(pool)
        a_running_call(pool)
    assert "confidential" not in site.log("access") + site.log("worker")
