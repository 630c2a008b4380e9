"""With --preload, each server is a copy of a template. The same checks run for zhit.h and for `zhit.serve`."""
# needs: cc c++

import contextlib
import itertools
import json
import os
import signal
from pathlib import Path

import fixtures
from common import Page
from support import PATIENCE, Site, equal, eventually
from twins import c_server, python_server

NUMBERS = itertools.count()
CPP = """
#include "zhit.hpp"

struct Noisy {
    const char *text;
    ~Noisy() { std::cout << text << "\\n"; }
};
struct Doc {};

int main() {
    std::ios::sync_with_stdio(false);
    static Noisy loaded{"freed in the template"};
    std::cout << "loaded\\n";
    zhit::server server;
    server.type<Doc>("Doc");
    server.function("open()", [] {
        static Noisy own{"freed in a copy"};
        return std::make_unique<Doc>();
    });
    return server.serve();
}
"""


class Pool:
    """A worker that gives each Hit a new process."""

    def __init__(self, *command):
        self.name = f"pool{next(NUMBERS)}"
        flags = "--pool", self.name, "--preload", "--processes", "1", "--max-hits", "1", "--crashes", self.name
        self.worker = site.worker(*flags, "--server", "--", *command)
        self.socket = site.listener("--pool", self.name, "--wait", "60s", address=f"{self.name}.sock")

    def page(self):
        return contextlib.closing(Page(self.socket))

    def ask(self, request):
        with self.page() as page:
            return page.ask(request.encode()).decode()

    def stop(self):
        self.worker.terminate()
        equal(self.worker.wait(PATIENCE), 0)


def check_lives(*server):
    """A plain fork would repeat the buffered line `load` and the template's exit handler in each copy, and share the file's position."""
    journal = site.write("journal", "")
    pool = Pool(*server, "journal")
    pids = [pool.ask("pids").split() for _ in range(3)]
    (template,) = {first for first, _, _ in pids}
    copies = {copy for _, in_setup, copy in pids if in_setup == copy != template}
    equal(len(copies), 3)
    equal([pool.ask("read") for _ in range(2)], ["4567", "4567"])

    with pool.page() as page:
        leaver = page.ask(b"pids").split()[2].decode()
        page.send(b"exit")
        assert page.reply()[0] != b"E"
    eventually("the log has the exit code", lambda: f"(pid {leaver}) has ended (exit 7)" in site.log("worker"))

    pool.stop()
    lines = [line.split() for line in journal.read_text().splitlines()]
    equal([line for line in lines if line[0] in ("load", "template-exit")], [["load", template], ["template-exit", template]])
    for copy in copies:
        equal([event for event, pid in lines if pid == copy], ["setup", "teardown", "exit"])
    return [event for event, pid in lines if pid == leaver]


def check_rotation(*server):
    """The log is renamed as logrotate does it, first without `create` and then with it."""
    journal = site.write("journal", "")
    pool = Pool(*server, "journal")
    for creates in False, True:
        journal.rename(site.folder / "journal.1")
        if creates:
            journal.touch()
        pool.ask("pids")  # This copy may have started before the rotation.
        line = f"teardown {pool.ask('pids').split()[2]}\n"
        eventually("the next copy writes to the new log", lambda line=line: journal.exists() and line in journal.read_text())
    pool.stop()


def check_seeds(*server):
    pool = Pool(*server, "seed")
    assert len({pool.ask("random") for _ in range(3)}) == 3
    pool.stop()


def check_faults(signals, *server):
    pool = Pool(*server)
    template = pool.ask("pids").split()[0]
    site.run("zhit", "client", "--pool", pool.name, "--wait", "60s", "crash", code=6)
    eventually("zhit reports the crash", lambda: any("SIGABRT" in path.read_text() for path in site.folder.glob(f"{pool.name}/*.zhit.txt")))
    equal(pool.ask("pids").split()[0], template)

    for number in signals:
        with pool.page() as page:
            before = page.ask(b"pids")
            os.kill(template := int(before.split()[0]), number)
            equal(page.ask(b"pids"), before)
        eventually("a new template has a copy", lambda old=template: int(pool.ask("pids").split()[0]) != old)
        eventually("the old template has ended", lambda old=template: not Path(f"/proc/{old}").exists())
    pool.stop()


def check_unseeded(*server):
    """A program that never seeds `rand` draws the same numbers with and without --preload."""
    site.worker("--pool", "plain", "--server", "--", *server)
    pool = Pool(*server)
    equal(pool.ask("random"), site.run("zhit", "client", "--pool", "plain", "random").strip())
    pool.stop()


def check_cpp():
    pool = Pool("sh", "-c", 'exec "$0" >> streams', fixtures.c(CPP, name="preload.cpp"))
    handles = {json.loads(pool.ask('{"method":"open"}\n'))["value"]["v"] for _ in range(2)}
    equal(len(handles), 2)  # So a handle of one page is invalid in another.
    pool.stop()
    equal((site.folder / "streams").read_text().splitlines(), ["loaded", "freed in a copy", "freed in a copy", "freed in the template"])


with Site() as site:
    in_c, in_python = c_server(site, "-std=c99"), python_server(site)
    equal(check_lives(*in_c), ["setup", "exit"])
    equal(check_lives(*in_python), [])  # It has called `os._exit`.
    for server in in_c, in_python:
        check_seeds(*server)
        check_rotation(*server)
    check_faults([signal.SIGKILL, signal.SIGSTOP], *in_c)
    check_faults([signal.SIGKILL], *in_python)
    check_unseeded(*in_c)
    check_cpp()
