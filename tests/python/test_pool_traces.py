"""With OpenTelemetry, pages and calls are spans, and the spans of the class are children of their call."""

import sys
from pathlib import Path

import pytest
from support import eventually

PROGRAMS = Path(__file__).parent / "programs/test_pool_traces"
LIB = """
import contextvars, os, time
from opentelemetry import context, trace
from opentelemetry.sdk.trace import TracerProvider
kept = contextvars.ContextVar("kept", default=None)

class Lib:
    def parent(self):
        with TracerProvider().get_tracer("lib").start_as_current_span("work") as span:
            return span.parent and [span.parent.trace_id, span.parent.span_id]
    def rows(self):
        yield self.parent()
    def leak(self):
        kept.set("stays")
        context.attach(trace.set_span_in_context(TracerProvider().get_tracer("lib").start_span("leaked")))
    def kept(self):
        return kept.get()
    def fail(self):
        raise KeyError("k")
    def now(self):
        return time.time_ns()
    def close(self):
        pass
"""

# Each case continues this script, because a process sets its tracer provider only once.
PAGE = (PROGRAMS / "page.py").read_text()


@pytest.fixture(scope="module")
def site(shared_site):
    shared_site.write("lib.py", LIB)
    shared_site.worker("--slots", "1", "--access-log", "access.json", "--server", "--", sys.executable, "-m", "zhit.host", "lib:Lib")
    shared_site.listener("--wait", "60s")
    return shared_site


def run_page(site, route, code):
    return site.run(sys.executable, site.write("page.py", PAGE + code + "pool.close()"), route).strip()


@pytest.mark.parametrize("route", ["here", "own", "address"])
def test_pages_calls_and_jobs_are_spans(site, route):
    code = """
import asyncio
from support import raises
with tracer.start_as_current_span("request"), pool.options(label="/a").open() as lib:
    with tracer.start_as_current_span("step"):
        parent = lib.parent()
    row = next(lib.rows())
    with raises(KeyError):
        lib.fail()
spans = taken({"request": None, **page("request", "open", "rows", "next", "fail", "close"), "step": "request", "zhit.call parent": "step"})
equal([parent, row], [ids(spans["zhit.call parent"]), ids(spans["zhit.call next"])])
equal([name for name, span in spans.items() if not span.status.is_ok], ["zhit.call fail"])
equal(spans["zhit.page"].attributes["zhit.label"], "/a")
print(f"{parent[0]:032x}")

for job in pool.call, lambda name: pool.submit(name).result(), lambda name: asyncio.run(pool.call_async(name)):
    with tracer.start_as_current_span("request"):
        parent = job("parent")
    equal(parent, ids(taken({"request": None, **page("request", "parent")})["zhit.call parent"]))

with raises(KeyError), tracer.start_as_current_span("request", set_status_on_exception=False), pool.later() as lib:
    parents = [lib.parent(), lib.parent(), lib.fail()][:2]
spans = taken({"request": None, **page("request", "all")})
equal(list(map(zhit.result, parents)), [ids(spans["zhit.call all"])] * 2)
equal([name for name, span in spans.items() if not span.status.is_ok], ["zhit.call all", "zhit.page"])
"""
    trace = run_page(site, route, code)
    if route == "address":
        eventually("the access log has the trace", lambda: trace in (site.folder / "access.json").read_text())


@pytest.mark.parametrize("route", ["own", "address"])
def test_the_wait_for_a_slot_is_a_span(site, route):
    code = """
import time
from support import raises
with pool.open():
    exporter.clear()
    with raises(zhit.Busy):
        pool.options(wait=0.1).call("now")
    equal({span.attributes["error.type"] for span in taken(page(None, "now")).values()}, {"Busy"})
    waiting = pool.options(wait=60).submit("now")
    for _ in range(2):
        still_full_at = time.time_ns()
        with raises(zhit.Busy):
            pool.options(wait=0.2).call("now")
waiting.result()
(wait,) = [span for span in exporter.get_finished_spans() if span.name == "zhit.wait" and span.status.is_ok]
assert wait.start_time < still_full_at < wait.end_time
"""
    run_page(site, route, code)


def test_the_span_of_an_executors_job_names_its_function(site):
    code = """
with zhit.Executor(1) as executor:
    for name, chunksize in ("abs", 1), ("hex", 2):
        list(executor.map(eval(name), range(chunksize), chunksize=chunksize))
        equal(taken(page(None, "run"))["zhit.call run"].attributes["zhit.function"], name)
"""
    run_page(site, "here", code)


def test_only_real_errors_count(site):
    book = """
class Book:
    __slots__ = ("unset",)
    def __getitem__(self, number):
        return "ab"[number]
    def __next__(self):
        raise StopIteration
    @property
    def title(self):
        return None.missing
"""
    site.write("book.py", book)
    code = """
import json
from support import raises
exporter.clear()
with zhit.Pool("book:Book", access_log="books") as books, books.open() as book:
    equal([a + b for a in book for b in book], ["aa", "ab", "ba", "bb"])
    equal([next(book, None), hasattr(book, "missing"), hasattr(book, "unset"), hasattr(book, "title")], [None, False, False, False])
    with raises(IndexError):
        book[7]
failed = [span.name for span in exporter.get_finished_spans() if span.events or not span.status.is_ok]
equal(failed, ["zhit.call get title", "zhit.call __getitem__"])
equal([line["method"] for line in map(json.loads, open("books")) if line.get("raised")], ["title", "__getitem__"])
"""
    site.run(sys.executable, site.write("page.py", PAGE + code), "here")
