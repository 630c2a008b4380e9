"""With --preload, each server is a copy of a template. The same cases run for zhit.h and for `zhit.serve`."""

import contextlib
import json
import os
import signal
from pathlib import Path

import fixtures
import pytest
from common import Page
from support import PATIENCE, eventually

from .twins import c_server, python_server

pytestmark = pytest.mark.needs("cc")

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

    def __init__(self, site, *command):
        self.name = "copies"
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
        assert self.worker.wait(PATIENCE) == 0


@pytest.fixture(params=["c", "python"])
def language(request):
    return request.param


@pytest.fixture
def server(site, language):
    return c_server(site, "-std=c99") if language == "c" else python_server(site)


def test_each_copy_has_its_own_life_and_inherits_no_buffer_or_exit_handler(site, language, server):
    """A plain fork would repeat the buffered line `load` and the template's exit handler in each copy, and share the file's position."""
    journal = site.write("journal", "")
    pool = Pool(site, *server, "journal")
    pids = [pool.ask("pids").split() for _ in range(3)]
    (template,) = {first for first, _, _ in pids}
    copies = {copy for _, in_setup, copy in pids if in_setup == copy != template}
    assert len(copies) == 3
    assert [pool.ask("read") for _ in range(2)] == ["4567", "4567"]

    with pool.page() as page:
        leaver = page.ask(b"pids").split()[2].decode()
        page.send(b"exit")
        assert page.reply()[0] != b"E"
    eventually("the log has the exit code", lambda: f"(pid {leaver}) has ended (exit 7)" in site.log("worker"))

    pool.stop()
    lines = [line.split() for line in journal.read_text().splitlines()]
    assert [line for line in lines if line[0] in ("load", "template-exit")] == [["load", template], ["template-exit", template]]
    for copy in copies:
        assert [event for event, pid in lines if pid == copy] == ["setup", "teardown", "exit"]
    # The Python server leaves with `os._exit`, which flushes nothing.
    assert [event for event, pid in lines if pid == leaver] == (["setup", "exit"] if language == "c" else [])


def test_new_copies_follow_a_rotated_log(site, server):
    """The log is renamed as logrotate does it, first without `create` and then with it."""
    journal = site.write("journal", "")
    pool = Pool(site, *server, "journal")
    for creates in False, True:
        journal.rename(site.folder / "journal.1")
        if creates:
            journal.touch()
        pool.ask("pids")  # This copy may have started before the rotation.
        line = f"teardown {pool.ask('pids').split()[2]}\n"
        eventually("the next copy writes to the new log", lambda line=line: journal.exists() and line in journal.read_text())
    pool.stop()


def test_each_copy_draws_different_random_numbers(site, server):
    pool = Pool(site, *server, "seed")
    assert len({pool.ask("random") for _ in range(3)}) == 3
    pool.stop()


def test_a_crash_of_a_copy_is_reported_and_spares_the_template(site, server):
    pool = Pool(site, *server)
    template = pool.ask("pids").split()[0]
    site.run("zhit", "client", "--pool", pool.name, "--wait", "60s", "crash", code=6)
    eventually("zhit reports the crash", lambda: any("SIGABRT" in path.read_text() for path in site.folder.glob(f"{pool.name}/*.zhit.txt")))
    assert pool.ask("pids").split()[0] == template
    pool.stop()


@pytest.mark.parametrize(("language", "number"), [("c", signal.SIGKILL), ("c", signal.SIGSTOP), ("python", signal.SIGKILL)], ids=str)
def test_a_running_copy_outlives_a_template_that_dies_or_hangs(site, server, number):
    pool = Pool(site, *server)
    with pool.page() as page:
        before = page.ask(b"pids")
        os.kill(template := int(before.split()[0]), number)
        assert page.ask(b"pids") == before
    eventually("a new template has a copy", lambda: int(pool.ask("pids").split()[0]) != template)
    eventually("the old template has ended", lambda: not Path(f"/proc/{template}").exists())
    pool.stop()


def test_a_c_program_that_never_seeds_rand_draws_the_same_numbers_as_without_preload(site):
    server = c_server(site, "-std=c99")
    site.worker("--pool", "plain", "--server", "--", *server)
    pool = Pool(site, *server)
    assert pool.ask("random") == site.run("zhit", "client", "--pool", "plain", "random").strip()
    pool.stop()


@pytest.mark.needs("c++")
def test_cpp_copies_have_their_own_handles_and_destroy_only_their_own_statics(site):
    pool = Pool(site, "sh", "-c", 'exec "$0" >> streams', fixtures.c(CPP, name="preload.cpp"))
    handles = {json.loads(pool.ask('{"method":"open"}\n'))["value"]["v"] for _ in range(2)}
    assert len(handles) == 2  # So a handle of one page is invalid in another.
    pool.stop()
    assert (site.folder / "streams").read_text().splitlines() == ["loaded", "freed in a copy", "freed in a copy", "freed in the template"]
