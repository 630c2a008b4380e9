"""The deadline includes the rest of an upload that fails early, on each route. After a result, it does not."""

import contextlib
import json
import select
import socket
import sys

import fixtures
import pytest
from common import Page, frame
from support import PATIENCE, ROOT, free_port, limits

pytestmark = pytest.mark.needs("c++")

START = frame(b"D", b'{"method":"refuse","args":[{"$":"stream","v":0}]}\n')
WORK = """
class Work:
    def refuse(self, body): raise ValueError("bad header")
    def accept(self, body): pass
    def header(self, body): return body.read(1)[0]
    def echo(self, value): return value
"""
ROUTES = [("unix", "c"), ("unix", "python"), ("tcp", "c")]

# These callers send an upload that takes twice their timeout, and then make another call.
UPLOAD_JAVA = """
class Upload {
    public static void main(String[] words) throws Exception {
        long millis = Long.parseLong(words[1]);
        var visitor = new java.io.InputStream() {
            int left = 20;
            public int read() { return 0; }
            public int read(byte[] bytes, int at, int room) {
                java.util.concurrent.locks.LockSupport.parkNanos(left == 20 ? 0 : millis * 100_000);
                bytes[at] = 7;
                return left-- > 0 ? 1 : -1;
            }
        };
        try (var hit = Zhit.builder(words[0]).pool("python").timeout(millis + "ms").connect()) {
            System.out.println(hit.call(words[2], visitor) + " " + hit.call("echo", 1));
        } catch (java.io.IOException error) {
            System.out.println(error);
        }
    }
}
"""

UPLOAD_CS = """
class Visitor : System.IO.MemoryStream
{
    static int millis, left = 20;

    public override bool CanSeek => false;

    public override int Read(byte[] bytes, int at, int room)
    {
        System.Threading.Thread.Sleep(left == 20 ? 0 : millis / 10);
        bytes[at] = 7;
        return left-- > 0 ? 1 : 0;
    }

    static void Main(string[] words)
    {
        millis = int.Parse(words[1]);
        try
        {
            using var hit = new Zhit(words[0], pool: "python", timeout: millis + "ms");
            System.Console.WriteLine(hit.Call(words[2], new Visitor()) + " " + hit.Call("echo", 1));
        }
        catch (System.Exception error)
        {
            System.Console.WriteLine(error.GetType().Name + ": " + error.Message);
        }
    }
}
"""


@pytest.fixture(scope="module")
def connect(shared_site):
    """A function that opens a Hit with these options, and begins an upload."""
    site = shared_site
    site.write("work.py", WORK)
    site.worker("--pool", "c", "--slots", "1", "--server", "--", fixtures.c(fixtures.TESTS / "c/round_trips.cpp", *fixtures.WARNINGS))
    host = sys.executable, "-m", "zhit.host", "work:Work"
    site.worker("--pool", "python", "--slots", "1", "--server", "--", *host, env={"PYTHONPATH": f"{site.folder}:{ROOT / 'python'}"})
    unix = site.listener("--wait", "30s")
    site.listener("--wait", "30s", address=f"127.0.0.1:{(port := free_port())}")

    def connect(transport, options, start=START):
        page = Page(unix)
        if transport == "tcp":
            page.close()
            page.socket = socket.create_connection(("127.0.0.1", port), PATIENCE)
            page.file = page.socket.makefile("rb")
        page.send(options.encode(), b"H")
        page.socket.sendall(start)
        return contextlib.closing(page)

    return connect


@pytest.mark.parametrize(("transport", "pool"), ROUTES)
def test_an_upload_that_continues_after_an_error_ends_at_the_deadline(connect, transport, pool):
    for seconds in 0.3, 3, 30:  # On a slow machine, the deadline may pass before the reply.
        with connect(transport, f"pool={pool}\ntimeout={round(seconds * 1000)}ms") as page:
            if page.reply()[0] != b"E":
                continue
            while pool == "c" and not select.select([page.socket], [], [], 0.02)[0]:  # Python's upload stalls instead.
                page.send(b"x", b"D")
            kind, reason = page.reply()
            assert (kind, int.from_bytes(reason[:4], "big"), b"the deadline passed" in reason) == (b"X", 124, True)
            return
    raise AssertionError("no reply has come before the deadline")


@pytest.mark.parametrize(("transport", "pool"), ROUTES)
def test_the_hit_continues_if_the_upload_ends_in_time(connect, transport, pool):
    with connect(transport, f"pool={pool}\ntimeout=1h") as page:
        assert b"bad header" in page.reply()[1]
        page.send(bytes(100_000))
        assert json.loads(page.ask(b'{"do":"list"}\n'))["value"]


@pytest.mark.parametrize("transport", ["unix", "tcp"])
def test_an_upload_that_continues_after_a_result_has_no_deadline(connect, transport):
    for seconds in limits(0.3):
        with connect(transport, f"pool=python\ntimeout={round(seconds * 1000)}ms", START.replace(b"refuse", b"accept")) as page:
            if page.reply()[0] == b"E":
                assert select.select([page.socket], [], [], 2 * seconds)[0] == []
                page.send(b"rest")
                assert json.loads(page.ask(b'{"do":"list"}\n'))["value"]
                return


@pytest.mark.usefixtures("connect")
@pytest.mark.parametrize(
    "caller",
    [
        pytest.param(lambda: fixtures.java("Upload", UPLOAD_JAVA), id="java", marks=pytest.mark.needs("javac")),
        pytest.param(lambda: fixtures.dotnet_page(UPLOAD_CS), id="dotnet", marks=pytest.mark.needs("dotnet")),
    ],
)
@pytest.mark.parametrize(("method", "outcome"), [("header", "7 1\n"), ("refuse", "Raised: ValueError: bad header\n")])
def test_an_early_reply_counts_if_the_upload_outlasts_its_timeout(shared_site, caller, method, outcome):
    for seconds in limits(0.5):
        printed = shared_site.run(*caller(), "page.sock", str(round(seconds * 1000)), method)
        assert "still sent a request" not in printed, printed
        if printed.removeprefix("Zhit$") == outcome:
            return
