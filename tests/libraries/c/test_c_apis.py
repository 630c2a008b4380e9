"""zhit.hpp closes the handles of a C library exactly once, checks its results, and reports its progress."""

import contextlib
import io
import json
import re
import sys
import threading

import fixtures
import pytest
import zhit
from common import Page, frame, tcp_listener
from support import PATIENCE, ROOT, eventually, raises

pytestmark = pytest.mark.needs("c++", "-fsanitize=address,undefined")

CALLER = """
import sys, time, zhit
ready = lambda *_: open("ready", "w").close()
with zhit.Pool(address=sys.argv[1]).options(progress=ready).open() as hit:
    root = hit.open("root")
    leaf = root.child("branch").child("leaf")
    leaf.spin() if sys.argv[2] == "busy" else ready()
    time.sleep(1000)
"""
REFUSALS = {
    "Node.bare()": "zhit::closes",
    "Node.checked()": "zhit::closes",
    "Node.merge(other)": "could destroy this argument",
    "free_function(node)": "zhit::closes",
    "Pinned.lambda()": "zhit::closes",
    "no_close()": "name its close function",
    "constructed()": "use a raw pointer",
    "Diary": "name its close function",
    "by_value()": "use a raw pointer",
    "unique()": "use a raw pointer",
    "taken(journal)": "use a raw pointer",
}


@pytest.fixture(scope="module")
def program():
    return fixtures.c(fixtures.TESTS / "c/c_apis.cpp", *fixtures.WARNINGS, "-fsanitize=address")


@pytest.fixture(scope="module")
def address(shared_site, program):
    """With one slot, a Hit starts only after the previous one has closed its handles."""
    shared_site.worker("--slots", "1", "--server", "--", program)
    return shared_site.listener("--wait", "30s")


@pytest.fixture(autouse=True)
def forget_events(pool):
    events_in(pool)


def events_in(pool):
    with pool.open() as hit:
        return hit.events().split()


def test_a_hit_closes_its_handles_once_and_children_first(pool):
    with pool.open() as hit:
        kept = hit.open("root").child("branch").child("leaf"), hit.journal()
        assert kept[0].name() == "leaf" and hit.events() == ""
    assert events_in(pool) == ["journal", "leaf", "branch", "root"]


@pytest.mark.parametrize("state", ["idle", "busy"])
def test_the_handles_of_a_killed_caller_are_closed(site, address, pool, state):
    caller = site.start(sys.executable, "-c", CALLER, address, state, env={"PYTHONPATH": str(ROOT / "python")})
    eventually("the caller has its handles", (site.folder / "ready").exists)
    caller.kill()
    assert events_in(pool) == ["stopped"] * (state == "busy") + ["leaf", "branch", "root"]


@pytest.mark.parametrize("name", ["root", "full"])
def test_a_closed_handle_is_dead_even_if_closing_fails(pool, name):
    with pool.open() as hit:
        root = hit.open(name)
        leaf = root.child("leaf")
        with raises(zhit.Raised, "28") if name == "full" else contextlib.nullcontext():
            root.close()
        assert hit.events().split() == ["leaf", name]
        for method in root.close, root.name, leaf.name:
            with raises(ValueError, "its handle is released"):
                method()
    assert events_in(pool) == []


def send(raw, **request):
    return json.loads(raw.ask(json.dumps(request).encode() + b"\n"))


@pytest.mark.parametrize("is_released", [False, True], ids=["held", "released"])
def test_close_reports_a_close_function_that_has_failed(address, pool, log, is_released):
    with contextlib.closing(Page(address)) as raw:
        _, full, _ = (send(raw, method="open", args=[name])["value"]["v"] for name in ("first", "full", "last"))
        assert send(raw, method="events", release=[full] * is_released) == {"value": "full " * is_released}
        assert send(raw, do="close")["error"] == {"classes": ["native:Status"], "message": "28", "traceback": ""}
        assert send(raw, do="close") == {"value": None}
    assert events_in(pool) == ["last", *["full"] * (not is_released), "first"]
    eventually("the log names the error", lambda: "cannot close Node: Status: 28" in log())


def test_a_child_that_fails_to_close_does_not_keep_its_parent_open(raw):
    root = send(raw, method="open", args=["root"])["value"]["v"]
    send(raw, method="child", object=root, args=["full"])
    assert send(raw, method="close", object=root) == {"value": None}
    assert send(raw, method="events") == {"value": "full root "}
    assert send(raw, do="close")["error"]["message"] == "28"


def test_the_exception_of_a_destructor_has_its_registered_name(raw):
    send(raw, method="flushing")
    assert send(raw, do="close")["error"]["classes"] == ["native:NoRoom"]


def test_a_last_call_fails_if_its_close_does(raw):
    send(raw, method="flushing")
    raw.send(b'{"method":"events","last":true}\n')
    failure = frame(b"F", b"\0\0\0\1no room")
    assert raw.file.read(len(failure)) == failure


def test_the_final_reply_of_all_has_the_error_of_a_destructor(raw):
    calls = b'{"method":"flushing"}\n', b'{"method":"missing"}\n'
    reply = raw.ask(b'{"do":"all","buffers":[%d,%d]}\n' % tuple(map(len, calls)) + b"".join(calls))
    _, first, _, second, final = map(json.loads, reply.splitlines())
    assert first["value"]["class"] == "native:Flushing"
    assert second["error"]["classes"] == ["builtins:AttributeError"]
    assert final == {"error": {"classes": ["native:NoRoom"], "message": "no room", "traceback": ""}, "ran": 2}


def test_a_close_function_that_fails_after_a_disconnect_is_logged(address, pool, log):
    with contextlib.closing(Page(address)) as raw:
        send(raw, method="open", args=["full"])
    assert events_in(pool) == ["full"]
    eventually("the log names the error", lambda: "cannot close Node: Status: 28" in log())


def test_a_borrowed_or_shared_object_cannot_be_closed(pool):
    with pool.open() as hit:
        handles = hit.open("root").part(), hit.open_shared("shared")
        for handle in handles:
            with raises(zhit.Raised, "it is borrowed or shared"):
                handle.close()
    assert events_in(pool) == ["shared", "root"]


def test_then_turns_a_status_or_null_into_an_error(page):
    with raises(zhit.Raised, "no name"):
        page.open("")
    node = page.open("tea")
    assert node.set(0) is None
    with raises(zhit.Raised, "tea"):
        node.set(5)


def test_a_wrapper_that_is_returned_by_value_is_never_copied(pool):
    with pool.open() as hit:
        file, _ = hit.file(), hit.pinned()
        assert (file.id(), hit.events()) == (3, "")
    assert events_in(pool) == ["file"]


def test_a_librarys_smart_pointer_releases_all_its_references(pool):
    with pool.open() as hit:
        counted = hit.counted()
        _ = hit.same(counted)
        assert hit.events() == ""
    assert events_in(pool) == ["counted"]


def test_only_a_void_pointer_that_would_get_a_wrapper_causes_a_warning(shared_site, page):
    assert page.converting().width() == 640
    assert re.findall(r"zhit: warning: (\S+) takes a void \*", shared_site.log("worker")) == ["Wrapper.width()"]


def test_frequent_reports_are_thinned_out_but_the_last_one_arrives(pool):
    reports, rows = [], 20_000
    with pool.options(progress=lambda *report: reports.append(report)).open() as hit:
        milliseconds = hit.count(rows)
    assert (reports[0], reports[-1]) == ((1, rows, "row 1"), (rows, rows, f"row {rows}"))
    assert len(reports) <= milliseconds // 50 + 2


def test_a_librarys_thread_notices_a_cancellation_and_the_next_call_does_not(pool):
    has_begun, target = threading.Event(), io.BytesIO()
    opened = pool.options(progress=lambda *_: has_begun.set()).open()
    with opened as hit:
        node = hit.open("root")
        threading.Thread(target=lambda: has_begun.wait(PATIENCE) and opened.cancel()).start()
        with raises(zhit.Error, "cancel"):
            node.spin()
        hit.print(zhit.Into(target))
        assert (hit.events(), target.getvalue()) == ("stopped ", b"0")


@pytest.mark.needs("dotnet")
def test_a_method_with_progress_keeps_its_result_type_and_gets_an_iprogress(shared_site):
    address = tcp_listener(shared_site, "--wait", "30s")
    assert "count(int64 progress) -> int64\n" in shared_site.run("zhit", "client", "--methods")
    source = shared_site.run(*fixtures.dotnet("Zhit"), "--interfaces", address, "Shop.INodes")
    assert re.search(r"Task<long> Count\w*\(.*long progress\w+, IProgress<Zhit.Progress>\? progress = null, Cancel", source)
    assert re.search(r"Print\w*\(Zhit.Into output, IProgress", source)
    assert source.count("IProgress") == 3


def test_bindings_that_would_free_a_handle_wrongly_stop_the_start(site, program):
    site.run(program, "wrongly", code=1)
    refusals = dict(re.findall(r'cannot serve "(.*?)": (.*)', site.log("run")))
    assert refusals.keys() == REFUSALS.keys()
    assert [name for name, advice in REFUSALS.items() if advice not in refusals[name]] == []
