"""Errors, reports, logs, tables and metrics name the method, for C and Python and on each route. They never show its arguments."""

import contextlib
import re
import sys
import urllib.request

import pytest
import zhit
from support import eventually, free_port, limits, raises

from .documents import NAPS, all_of, lines_of, report_of, servers, without_core_files

pytestmark = pytest.mark.needs("cc")

CALLS = 300  # A loan's shared memory holds only the last 64.
ROUTES = ["c", "recorded", "python", "far-c", "far-python"]


class Pool:
    """A worker with one slot and an access log, its listener, and `zhit metrics`."""

    def __init__(self, site, route):
        self.site, self.port = site, free_port()
        command, flags = servers(site)["python" if "python" in route else "c"], ["--slots", "1", "--access-log", "access.log"]
        if route.startswith("far"):
            site.start(*command, far := f"tcp://127.0.0.1:{free_port()}", preexec_fn=without_core_files)
            flags += ["--connect", far]
        elif route == "recorded":  # This worker lends no connection.
            flags += ["--record", "records", "--server", "--", *command]
        else:
            flags += ["--processes", "1", "--crashes", "crashes", "--server", "--", *command]
        site.start("zhit", "metrics", str(self.port))
        site.worker(*flags, preexec_fn=without_core_files)
        self.address = site.listener("--wait", "60s")

    def open(self, **options):
        return zhit.Pool(address=self.address, **options).open()

    def logged(self):
        return {(line.get("method"), line.get("status"), line.get("raised")) for line in lines_of(self.site.log("access"))}

    def totals(self, but=("__init__", "create")):
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{self.port}/metrics") as reply:
            found = re.findall(r'zhit_method_(\w+)_total{pool="default",worker="\w+",method="(.+)"} (\S+)', reply.read().decode())
        return {(method, what): float(value) for what, method, value in found if float(value) and method not in but}


@pytest.fixture
def pool(site, route):
    yield Pool(site, route)
    assert "confidential" not in site.log("access") + site.log("worker")


@pytest.mark.parametrize("route", ROUTES)
def test_calls_errors_and_a_crash_are_logged_and_counted_by_method(site, pool, route):
    with pool.open() as library:
        doc = library.create()
        assert {doc.size() for _ in range(CALLS)} == {0}
        with raises(Exception, "confidential"):
            library.fail("confidential")
        with raises(AttributeError):
            library.confidential()
        with raises(zhit.Lost, "during Doc.merge, the server") as caught:
            doc.merge(doc)
    if not route.startswith("far"):
        assert ", method Doc.merge" in report_of(site, caught[0])
    wanted = {("Doc.size", "ok", None), ("fail", "ok", "Broken"), ("Doc.merge", "lost", None)}
    eventually("the access log has the calls", lambda: wanted <= pool.logged())

    eventually("the metrics have the crash", lambda: ("Doc.merge", "crashes") in pool.totals())
    found = pool.totals()
    assert found["Doc.size", "seconds"] > 0
    counts = {key: count for key, count in found.items() if key[1] != "seconds"}
    ones = [("fail", "calls"), ("fail", "raised"), ("Doc.merge", "calls"), ("Doc.merge", "crashes")]
    assert counts == {("Doc.size", "calls"): CALLS, **dict.fromkeys(ones, 1)}


@pytest.mark.parametrize("route", ROUTES)
def test_all_is_logged_once_with_its_last_method_and_counted_by_method(site, pool):
    start = {"do": "open"}, {"method": "create"}, {"method": "size", "of": 1}
    for more in ([], [{"method": "fail", "args": ["confidential"]}], [{"method": "confidential"}]):
        with zhit.Hit(pool.address) as hit:
            hit.ask(all_of(*start, *more))
    with zhit.Hit(pool.address) as hit:
        hit.ask(b'{"method":"fail","args":[""]}\n')
    with zhit.Hit(pool.address) as hit, raises(zhit.Lost, "during Doc.merge, the server"):
        hit.ask(all_of(*start, {"method": "merge", "of": 1, "args": [{"$": "result", "v": 1}]}))

    eventually("the access log has the crash", lambda: ("Doc.merge", "lost", None) in pool.logged())
    keys = "method", "returned", "raised"
    assert [tuple(map(line.get, keys)) for line in lines_of(site.log("access")) if "bytes_in" in line] == [
        ("Doc.size", 2, None),
        ("fail", 2, "Broken"),
        (None, 2, "AttributeError"),
        ("fail", None, "Broken"),
        ("Doc.merge", 2, None),
    ]
    eventually("the metrics have the crash", lambda: ("Doc.merge", "crashes") in pool.totals())
    counts = {key: count for key, count in pool.totals().items() if key[1] != "seconds"}
    assert counts == {
        ("Doc.size", "calls"): 4,
        ("fail", "calls"): 2,
        ("fail", "raised"): 2,
        ("Doc.merge", "calls"): 1,
        ("Doc.merge", "crashes"): 1,
        ("close", "calls"): 3,
    }


@pytest.mark.parametrize("route", ROUTES)
def test_the_log_names_the_method_in_which_all_has_spent_the_most_time(site, pool):
    calls = [{"method": "size", "of": 1}] * CALLS
    with zhit.Hit(pool.address) as hit:
        hit.ask(all_of({"do": "open"}, {"method": "create"}, *calls, {"method": "create"}))
    eventually("the metrics have the calls", lambda: pool.totals().get(("Doc.size", "calls")) == CALLS)
    (line,) = eventually("the access log has the request", lambda: lines_of(site.log("access")))
    seconds = {method: value for (method, what), value in pool.totals(but=()).items() if what == "seconds"}
    assert line["method"] == "create" and seconds[line["slowest"]] == max(seconds.values())


@pytest.mark.parametrize("route", ["c", "python"])
def test_all_adds_up_the_time_of_a_method_and_counts_those_without_a_row_together(pool):
    names = [NAPS[0]] * 50 + NAPS
    with zhit.Hit(pool.address) as hit:
        hit.ask(all_of(*({"method": name} for name in names)))
    found = eventually("the metrics have the calls", pool.totals)
    calls = {method: count for (method, what), count in found.items() if what == "calls"}
    assert found[NAPS[0], "seconds"] >= 0.05
    assert (sum(calls.values()), len(calls), "(other)" in calls) == (len(names) + 1, 64, True)  # The close counts too.


@pytest.mark.parametrize("route", ["c", "python", "far-python"])
def test_the_deadline_of_all_counts_for_the_running_method(site, pool):
    for seconds in limits(1):
        with zhit.Hit(pool.address, timeout=seconds) as hit, raises(zhit.Timeout) as caught:
            hit.ask(all_of({"do": "open"}, {"method": "create"}, {"method": "size", "of": 1}, {"method": "hang", "of": 1}))
        if "Doc.hang" in str(caught[0]):
            break
    eventually("the metrics have it", lambda: pool.totals().get(("Doc.hang", "deadlines")) == 1)
    assert pool.totals()["Doc.hang", "seconds"] > 0 and pool.totals()["Doc.size", "calls"] >= 1


@pytest.mark.parametrize("route", ["c", "python"])
def test_a_deadline_names_the_method_that_hangs(site, pool):
    for seconds in limits(1):
        with contextlib.suppress(zhit.Timeout), pool.open(timeout=seconds) as library:
            doc = library.create()
            with raises(zhit.Timeout, f"during Doc.hang, the deadline of {seconds}s passed"):
                doc.hang()
            break
    eventually("the log has the deadline", lambda: "during Doc.hang, the deadline" in site.log("worker"))
    eventually("the access log has it", lambda: ("Doc.hang", "deadline", None) in pool.logged())
    eventually("the metrics have it", lambda: pool.totals().get(("Doc.hang", "deadlines")) == 1)
    eventually("a report has it", lambda: any(", method Doc.hang" in path.read_text() for path in (site.folder / "crashes").iterdir()))


@pytest.mark.parametrize("route", ["c", "python"])
def test_a_sigkill_from_outside_points_to_a_lack_of_memory(site, pool):
    with pool.open() as library, raises(zhit.Lost, "the usual cause is a lack of memory; its last known size was") as caught:
        library.die()
    assert "zhit has not sent it" in report_of(site, caught[0])


@pytest.mark.parametrize("route", ["c", "python"])
@pytest.mark.parametrize("is_all", [False, True], ids=["alone", "all"])
def test_ping_shows_the_method_of_a_running_call(site, pool, is_all):
    code = f"import zhit\nwith zhit.Pool(address={pool.address!r}, timeout=None).open() as library: library.create().hang()"
    if is_all:
        code = f"import zhit\nzhit.Hit({pool.address!r}).ask({all_of({'method': 'create'}, {'method': 'hang', 'of': 0})!r})"
    site.start(sys.executable, "-c", code)
    hits = ("zhit", "ping", "--hits", "--pool", "default")
    eventually("the table has the method", lambda: "  Doc.hang: " in site.run(*hits, code=None))
    assert [hit["method"] for hit in lines_of(site.run(*hits, "--format", "json"))] == ["Doc.hang"]
