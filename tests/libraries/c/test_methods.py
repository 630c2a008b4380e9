"""A server of zhit_methods.h, compiled as C++ with sanitizers: its life cycle, exceptions, limits, broadcasts and invalid tables."""

import base64
import contextlib
import json
import re
import signal
import socket
import subprocess
from pathlib import Path
from typing import Any

import common
import fixtures
import pytest
from support import PATIENCE, Site, eventually

pytestmark = pytest.mark.needs("c++", "-fsanitize=address,undefined")

UPLOAD = b'{"method":"upload","args":[{"$":"stream","v":0}]}\nabc'
INVALID_ROWS = [
    ("METHOD", "", "expected the name of a method at column 1"),
    ("METHOD", "f", "expected ( at column 2"),
    ("METHOD", "f(int)", "expected the name of a parameter at column 6"),
    ("METHOD", "f(int a", "expected a comma or ) at column 8"),
    ("METHOD", "f(int a[n)", "expected ] at column 10"),
    ("METHOD", "f() int", "expected the end at column 5"),
    ("METHOD", "f(long a)", "or a name in `types` instead of long"),
    ("METHOD", "Tree.f()", "the table `types` lacks Tree"),
    ("METHOD", "f(stream a[])", "a list or map has no streams"),
    ("METHOD", "f(int[n][] a)", "only the outermost length can have a name"),
    ("METHOD", "f(map<int a)", "expected > at column 11"),
    ("METHOD", "f() -> Tree", "instead of Tree"),
    ("METHOD", "f(int a[3x])", "invalid length 3x"),
    ("METHOD", "f(double n, int a[n])", "a length must be an int or int64; change n"),
    ("METHOD", "f(int a, bool a)", "two parameters have the name a"),
    ("METHOD", "f(stream a, stream b)", "at most one stream; write bytes for b"),
    ("METHOD", "make()", "two methods have the name make"),
    ("METHOD", "f" * 64 + "()", "more than 63 characters (ZHIT_NAME_MAX)"),
    ("METHOD", f"f({', '.join(f'int a{number}' for number in range(257))})", "more than 256 parameters (ZHIT_PARAMETERS_MAX)"),
    ("BROADCAST", "f(Node node)", "a broadcast has no handles"),
    ("TYPE", "text", "this type exists already"),
    ("TYPE", "a b", "must be an identifier"),
]


@pytest.fixture(scope="module")
def program():
    flags = "-std=c++11", "-Wall", "-Wextra", "-Werror", "-fsanitize=address,undefined", "-fno-sanitize-recover=all"
    return fixtures.c(fixtures.TESTS / "c/methods.cpp", *flags)


class Page(common.Page):
    def reply(self) -> tuple[bytes, bytes]:
        """Without a worker, the names of the method and of its error also arrive. This skips them."""
        kind, reply = b"D", b""
        while kind in (b"D", b"M", b"R"):
            kind = self.file.read(1)
            payload = self.file.read(int.from_bytes(self.file.read(4), "big"))
            reply += b"" if kind in (b"M", b"R") else payload
        return kind, reply


def call(page: Page, method: str, *args: object, **keys: object) -> Any:
    """Returns the line of the reply."""
    return json.loads(page.ask(json.dumps({"method": method, "args": args, **keys}).encode() + b"\n").partition(b"\n")[0])


def error_of(reply: Any) -> str:
    return f"{reply['error']['classes'][0]}: {reply['error']['message']}"


def events(site: Site, log: str) -> list[str]:
    return re.findall(r"<(.*) on \d+>", site.log(log))


def serve(site: Site, program: Path, name: str, **env: str) -> tuple[subprocess.Popen[Any], Page]:
    """Starts the server without a worker, and returns it with a page."""
    path = str(site.folder / f"{name}.sock")
    process = site.start(program, path, log=name, env=env)

    def listens() -> bool:
        with socket.socket(socket.AF_UNIX) as probe:
            return probe.connect_ex(path) == 0

    eventually("the server listens", listens)
    return process, Page(path)


def end(process: subprocess.Popen[Any], page: Page) -> None:
    """The exit code is 0 only if no memory has leaked."""
    page.socket.shutdown(socket.SHUT_WR)
    assert page.reply() == (b"", b"")
    page.close()
    process.terminate()
    assert process.wait(PATIENCE) == 0


@pytest.mark.parametrize(("table", "row", "problem"), INVALID_ROWS, ids=[problem for _, _, problem in INVALID_ROWS])
def test_an_invalid_table_is_explained_before_the_server_listens(site, program, table, row, problem):
    process = site.start(program, "never.sock", log="server", env={table: row})
    assert process.wait(PATIENCE) == 1
    (message,) = site.log("server").splitlines()
    assert message.startswith(f'cannot serve "{row}": ') and problem in message, message
    assert not (site.folder / "never.sock").exists()


def test_one_thread_runs_the_whole_life_and_destroys_children_first(site, program):
    """The newest handle is that of the parent, and yet its children are destroyed first."""
    process, page = serve(site, program, "life", ZHIT_SLOTS="1")
    parent = call(page, "make", "parent")["value"]
    assert parent["class"] == "native:Node"
    child = call(page, "child", "child", object=parent["v"])["value"]
    call(page, "child", "grandchild", object=child["v"])
    call(page, "self", object=parent["v"])
    end(process, page)
    destroyed = ["destroy grandchild", "destroy child", "destroy parent"]
    assert events(site, "life") == ["setup shared", "open thread", *destroyed, "close page", "teardown thread"]
    assert len(set(re.findall(r" on (\d+)>", site.log("life")))) == 1


def test_a_copy_keeps_nothing_alive_and_a_freed_object_is_not_destroyed_again(site, program):
    process, page = serve(site, program, "ownership")
    original = call(page, "make", "original")["value"]["v"]
    copy = call(page, "copy", "copy", object=original)["value"]["v"]
    call(page, "finish", object=copy, release=[original])
    assert events(site, "ownership")[-2:] == ["destroy original", "destroy copy"]
    successor = call(page, "make", "successor")["value"]["v"]
    assert "its handle is released" in error_of(call(page, "self", object=copy))
    call(page, "self", object=successor, release=[copy])
    end(process, page)
    assert [event for event in events(site, "ownership") if "destroy" in event][2:] == ["destroy successor"]


def test_an_exception_becomes_an_error_and_destroys_its_result(site, program):
    process, page = serve(site, program, "exceptions")
    assert error_of(call(page, "throw_it", "standard")) == "native:CppException: 100% wrong"
    assert error_of(call(page, "throw_it", "number")) == "native:CppException: an exception that is no std::exception: int"
    assert error_of(call(page, "throw_it", "library")) == "native:LibraryError: caught in around"
    assert events(site, "exceptions")[-3:] == ["destroy standard", "destroy number", "destroy library"]
    end(process, page)


def test_a_method_that_around_skips_is_reported_as_aborted(site, program):
    process, page = serve(site, program, "skipped")
    call(page, "skip_next")
    assert error_of(call(page, "make", "skipped")) == "native:Aborted: make(text name) has not returned"
    end(process, page)


def test_an_oversized_message_names_its_limit(site, program):
    process, page = serve(site, program, "limits")
    for kind in ("text", "bytes", "pieces"):
        assert re.search(r"100000 bytes .*ZHIT_MESSAGE_MAX", error_of(call(page, "large", kind, 100_001)))
        assert "value" in call(page, "large", kind, 100_000)
    assert call(page, "large", "pieces", 3_000_000, accept=["pieces"]) == {"piece": 1 << 20}
    assert error_of(call(page, "large", "error", 5000)) == "native:Long: " + "x" * 4000
    assert "ZHIT_LINE_MAX" in error_of(call(page, "make", "x" * 65_536))
    end(process, page)


def test_reading_an_argument_with_the_wrong_accessor_aborts(site, program):
    process, page = serve(site, program, "accessor")
    with contextlib.closing(page):
        page.send(b'{"method":"misread","args":[1]}\n')
        assert process.wait(PATIENCE) == -signal.SIGABRT
    assert "cannot run misread(int number): it reads number with zhit_double" in site.log("accessor")


def test_a_call_that_outlives_its_hit_ends_the_server(site, program):
    process, page = serve(site, program, "lost", EXIT_AFTER_LOST="1")
    page.send(b'{"method":"hang"}\n')
    eventually("the call hangs", lambda: "hang" in events(site, "lost"))
    page.close()
    assert process.wait(PATIENCE) == 70


def test_broadcasts_reach_only_their_own_table_as_json_or_base64(site, program):
    def broadcast(request: str, code: int = 0) -> str:
        return site.run("zhit", "broadcast", request, code=code)

    site.worker("--slots", "2", "--broadcast-to-server", "--server", "--", program)
    for word in (b"a", b"ab", b"abc"):  # Each length has another padding.
        output = broadcast(base64.b64encode(b'{"method":"context","args":["%b"]}\n' % word).decode())
        reply = base64.b64decode(re.findall(r"\d+ (ey\S+)", output)[0], validate=True)
        assert reply == b'{"value":["shared",{"$":"bytes","v":0}],"buffers":[%d]}\n%b' % (len(word), word)
    assert "the table `broadcasts` has no such method" in broadcast('{"method":"make","args":["a"]}', code=1)
    assert "word must be text" in broadcast('{"method":"context","args":[1]}', code=1)


def test_neither_a_disconnect_nor_a_deadline_makes_a_cut_stream_look_whole(site, program):
    def results() -> list[str]:
        return [event for event in events(site, "worker") if event.startswith("received")]

    site.worker("--slots", "2", "--broadcast-to-server", "--server", "--", program)
    address = site.listener("--wait", "30s")
    with contextlib.closing(Page(address)) as page:
        page.ask(UPLOAD)
        page.send(UPLOAD, b"D")
        eventually("the second upload runs", lambda: events(site, "worker").count("upload") == 2)
    eventually("the second upload has ended", lambda: len(results()) == 2)
    with contextlib.closing(Page(address)) as page:
        page.send(b"timeout=1s", b"H")
        page.send(UPLOAD, b"D")
        assert page.reply()[0] in (b"F", b"X")
        with contextlib.suppress(OSError):
            page.send(b"late")
        eventually("the third upload has ended", lambda: len(results()) == 3)
    assert results() == ["received 0 0", "received -1 -1", "received -1 -1"]
