"""A server of zhit_methods.h in C++: its life, exceptions, limits, broadcasts and invalid tables. The sanitizers find nothing."""
# needs: c++ -fsanitize=address,undefined

from __future__ import annotations

import base64
import contextlib
import json
import re
import signal
import socket
import subprocess
from typing import Any

import common
import fixtures
from support import PATIENCE, Site, equal, eventually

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
    ("METHOD", "f" * 64 + "()", "ZHIT_NAME_MAX"),
    ("METHOD", f"f({', '.join(f'int a{number}' for number in range(33))})", "ZHIT_PARAMETERS_MAX"),
    ("BROADCAST", "f(Node node)", "a broadcast has no handles"),
    ("TYPE", "text", "this type exists already"),
    ("TYPE", "a b", "must be an identifier"),
]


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


def serve(site: Site, name: str, **env: str) -> tuple[subprocess.Popen[Any], Page]:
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
    equal(page.reply(), (b"", b""))
    page.close()
    process.terminate()
    equal(process.wait(PATIENCE), 0)


def check_invalid_tables(site: Site) -> None:
    for number, (table, row, problem) in enumerate(INVALID_ROWS):
        process = site.start(program, "never.sock", log=f"row{number}", env={table: row})
        equal(process.wait(PATIENCE), 1)
        (message,) = site.log(f"row{number}").splitlines()
        assert message.startswith(f'cannot serve "{row}": ') and problem in message, message
    assert not (site.folder / "never.sock").exists()


def check_life(site: Site) -> None:
    """The newest handle is that of the parent, and yet its children are destroyed first."""
    process, page = serve(site, "life", ZHIT_SLOTS="1")
    parent = call(page, "make", "parent")["value"]
    equal(parent["class"], "native:Node")
    child = call(page, "child", "child", object=parent["v"])["value"]
    call(page, "child", "grandchild", object=child["v"])
    call(page, "self", object=parent["v"])
    end(process, page)
    destroyed = ["destroy grandchild", "destroy child", "destroy parent"]
    equal(events(site, "life"), ["setup shared", "open thread", *destroyed, "close page", "teardown thread"])
    equal(len(set(re.findall(r" on (\d+)>", site.log("life")))), 1)


def check_ownership(site: Site) -> None:
    """A copy does not keep its original alive, and an object that its method has freed is not destroyed again."""
    process, page = serve(site, "ownership")
    original = call(page, "make", "original")["value"]["v"]
    copy = call(page, "copy", "copy", object=original)["value"]["v"]
    call(page, "finish", object=copy, release=[original])
    equal(events(site, "ownership")[-2:], ["destroy original", "destroy copy"])
    successor = call(page, "make", "successor")["value"]["v"]
    assert "its handle is released" in error_of(call(page, "self", object=copy))
    call(page, "self", object=successor, release=[copy])
    end(process, page)
    equal([event for event in events(site, "ownership") if "destroy" in event][2:], ["destroy successor"])


def check_exceptions(site: Site) -> None:
    process, page = serve(site, "exceptions")
    equal(error_of(call(page, "throw_it", "standard")), "native:CppException: 100% wrong")
    equal(error_of(call(page, "throw_it", "number")), "native:CppException: an exception that is no std::exception: int")
    equal(error_of(call(page, "throw_it", "library")), "native:LibraryError: caught in around")
    equal(events(site, "exceptions")[-3:], ["destroy standard", "destroy number", "destroy library"])
    call(page, "skip_next")
    equal(error_of(call(page, "make", "skipped")), "native:Aborted: make(text name) has not returned")
    end(process, page)


def check_limits(site: Site) -> None:
    process, page = serve(site, "limits")
    for kind, most, limit in (("text", 65_500, "LINE"), ("bytes", 100_000, "MESSAGE"), ("pieces", 100_000, "MESSAGE")):
        assert f"ZHIT_{limit}_MAX" in error_of(call(page, "large", kind, most + 100))
        assert "value" in call(page, "large", kind, most)
    equal(call(page, "large", "pieces", 3_000_000, accept=["pieces"]), {"piece": 1 << 20})
    equal(error_of(call(page, "large", "error", 5000)), "native:Long: " + "x" * 4000)
    assert "ZHIT_LINE_MAX" in error_of(call(page, "make", "x" * 65_536))
    end(process, page)


def check_wrong_accessor(site: Site) -> None:
    process, page = serve(site, "accessor")
    with contextlib.closing(page):
        page.send(b'{"method":"misread","args":[1]}\n')
        equal(process.wait(PATIENCE), -signal.SIGABRT)
    assert "cannot run misread(int number): it reads number with zhit_double" in site.log("accessor")


def check_exit_after_lost(site: Site) -> None:
    process, page = serve(site, "lost", EXIT_AFTER_LOST="1")
    page.send(b'{"method":"hang"}\n')
    eventually("the call hangs", lambda: "hang" in events(site, "lost"))
    page.close()
    equal(process.wait(PATIENCE), 70)


def check_broadcasts(site: Site) -> None:
    def broadcast(request: str) -> str:
        return site.run("zhit", "broadcast", request)

    for word in (b"a", b"ab", b"abc"):  # Each length has another padding.
        output = broadcast(base64.b64encode(b'{"method":"context","args":["%b"]}\n' % word).decode())
        reply = base64.b64decode(re.findall(r"\d+ (ey\S+)", output)[0], validate=True)
        equal(reply, b'{"value":["shared",{"$":"bytes","v":0}],"buffers":[%d]}\n%b' % (len(word), word))
    assert "the table `broadcasts` has no such method" in broadcast('{"method":"make","args":["a"]}')
    assert "word must be text" in broadcast('{"method":"context","args":[1]}')


def check_cut_streams(site: Site, address: str) -> None:
    """Neither a page that disconnects nor a deadline makes a stream whole, although a worker is in between."""

    def results() -> list[str]:
        return [event for event in events(site, "worker") if event.startswith("received")]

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
    equal(results(), ["received 0 0", "received -1 -1", "received -1 -1"])


with Site() as site:
    flags = "-std=c++11", "-Wall", "-Wextra", "-Werror", "-fsanitize=address,undefined", "-fno-sanitize-recover=all"
    program = fixtures.c(fixtures.TESTS / "c/methods.cpp", *flags)
    check_invalid_tables(site)
    check_life(site)
    check_ownership(site)
    check_exceptions(site)
    check_limits(site)
    check_wrong_accessor(site)
    check_exit_after_lost(site)
    site.worker("--slots", "2", "--broadcast-to-server", "--server", "--", program)
    check_broadcasts(site)
    check_cut_streams(site, site.listener("--wait", "30s"))
