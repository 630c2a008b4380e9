"""A sandbox ends with all its processes and files, and cannot make zhit say or do something false."""

import json
import os
import shutil
import signal
from pathlib import Path

import fixtures
import pytest
import zhit
from support import eventually, raises

pytestmark = pytest.mark.needs("cc", "landlock")

CHILDREN = """
    ZHIT_KEEP=1 sleep 1000 >/dev/null 2>&1 & echo $!
    env -i timeout 1000 sleep 1000 >/dev/null 2>&1 & echo $!
    mkdir -p a/b && touch a/b/c 2>/dev/null; ln -s "$1" link; pwd"""


class Host:
    """Starts sandboxed workers whose private directories lie in `temporary`, next to a file that must survive."""

    def __init__(self, site):
        self.site, self.precious = site, site.write("tmp/precious/file", "")
        self.temporary = self.precious.parent.parent.resolve()

    def start(self, pool, *words):
        return self.site.worker("--pool", pool, "--sandbox", *words, env={"TMPDIR": str(self.temporary)})

    def ask(self, pool, request, *flags, code=0):
        return self.site.run("zhit", "client", "--pool", pool, "--wait", "60s", *flags, request, code=code)

    def leave_children(self, pool):
        """Starts processes and creates files in the sandbox. Returns the pids and the directory."""
        return self.ask(pool, CHILDREN.replace("$1", str(self.precious.parent)))

    def expect_cleanup(self, reply):
        *children, home = reply.split()
        assert home.startswith(f"{self.temporary}/zhit-sandbox-"), home
        eventually("the children have ended", lambda: all(map(has_ended, children)))
        eventually("the private directory is removed", lambda: not os.path.exists(home))
        assert self.precious.exists()

    def workers(self):
        return json.loads(self.site.run("zhit", "ping", "--format", "json", code=None).splitlines()[0])["workers"]


@pytest.fixture(scope="module")
def server():
    return fixtures.c(Path(__file__).with_name("server.c"), "-g")


@pytest.fixture
def host(site):
    yield (host := Host(site))
    for worker in site.processes:
        worker.send_signal(signal.SIGTERM)
    eventually("the workers have removed their directories", lambda: not list(host.temporary.glob("zhit-sandbox-*")))


def has_ended(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "Z"
    except OSError:
        return True


def test_a_handlers_children_and_files_end_with_its_hit(host):
    host.start("handler", "--", "sh")
    host.expect_cleanup(host.leave_children("handler"))


def test_a_servers_children_and_files_end_with_it(host, server):
    host.start("once", "--server", "--max-hits", "1", "--processes", "1", "--", server)
    host.expect_cleanup(host.leave_children("once"))


def test_a_worker_abandons_its_base_directory_if_another_process_has_taken_the_name(host):
    """This happens after a cleaner of temporary files has removed the directory."""
    cleaned = host.start("cleaned", "--", "sh")
    old = Path(host.ask("cleaned", "pwd").strip()).parent
    eventually("the base is empty", lambda: not list(old.iterdir()))
    old.rmdir()
    old.mkdir()
    new = Path(host.ask("cleaned", "pwd").strip()).parent
    assert (new != old, new.parent, new.stat().st_mode & 0o777) == (True, host.temporary, 0o700)
    cleaned.terminate()
    cleaned.wait()
    assert (new.exists(), old.exists()) == (False, True)
    old.rmdir()


def test_the_broker_ends_a_killed_workers_children_and_the_next_worker_removes_their_files(host, server):
    killed = host.start("killed", "--server", "--", server)
    reply = host.leave_children("killed")
    killed.kill()
    killed.wait()
    host.start("killed", "--", "sh")
    host.expect_cleanup(reply)


def test_the_program_timeout_ends_only_its_own_command(host, server):
    host.start("server", "--server", "--processes", "1", "--record-failed", "records", "--", server)
    pid = host.ask("server", "echo $PPID")
    assert host.ask("server", "timeout 0.01 sleep 1000; echo $? $PPID") == f"124 {pid}"


def test_a_server_cannot_escape_a_deadline_with_its_own_tracer(host, server):
    host.start("server", "--server", "--processes", "1", "--record-failed", "records", "--", server)
    pid = host.ask("server", "echo $PPID")
    host.ask("server", "hold", "--timeout", "500ms", code=124)
    eventually("the server has ended", lambda: has_ended(int(pid)))


def test_a_failed_request_keeps_its_text_logs_advice_and_can_be_replayed(site, host, server):
    host.start("server", "--server", "--processes", "1", "--record-failed", "records", "--", server)
    host.ask("server", f"cat {host.precious}", code=1)
    assert "the server has failed a request; it runs in a sandbox; to list what this refuses: strace" in site.log("worker")
    (record,) = eventually("there is a record", lambda: [one for one in site.folder.glob("records/*") if b"cat /" in one.read_bytes()])
    site.run("zhit", "client", "--pool", "server", "--replay", record, code=None)
    assert site.log("run").count("the command has failed") >= 2


@pytest.mark.parametrize(("flags", "is_lent"), [([], True), (["--sandbox"], False)], ids=["plain", "sandbox"])
def test_only_a_server_without_a_sandbox_gets_the_callers_own_connection(site, server, flags, is_lent):
    site.env["TMPDIR"] = str(site.folder)
    worker = site.worker(*flags, "--server", "--", server)
    with zhit.Hit(site.listener("--wait", "60s")) as hit:
        for _ in range(2):  # A loan could also begin after the first request.
            peers = set(map(int, hit.ask(b"peers").split()))
            assert (worker.pid in peers, os.getpid() in peers) == (True, is_lent)


def test_a_request_that_the_server_has_only_peeked_at_may_have_run(site, host, server):
    host.start("peek", "--server", "--", server, "peek")
    with raises(zhit.Lost) as caught, zhit.Hit(site.listener("--pool", "peek", "--wait", "60s", address="peek.sock")) as hit:
        hit.ask(b"once")
    assert caught[0].may_have_run, caught
    assert "it runs in a sandbox" in str(caught[0]), caught
    assert eventually("the server has peeked", lambda: site.log("worker").count("peeked")) == 1


def test_ping_shows_which_pools_have_a_sandbox(site, host, server):
    host.start("handler", "--", "sh")
    host.start("server", "--server", "--", server)
    site.worker("--pool", "lent", "--server", "--", server)
    assert {worker["pool"] for worker in host.workers() if not worker["sandbox"]} == {"lent"}
    rows = {line.split()[0]: line.split()[4] for line in site.run("zhit", "ping", code=None).splitlines() if len(line.split()) > 4}
    assert [rows["POOL"], rows["lent"], rows["handler"]] == ["SANDBOX", "no", "yes"]


def test_a_handler_behind_a_symlink_still_works_after_its_old_release_is_removed(site, host):
    for release in "1", "2":
        site.write(f"releases/{release}/convert", f"#!/bin/sh\necho {release}\n").chmod(0o755)
    (current := site.folder / "current").symlink_to("releases/1")
    words = "zhit", "worker", "--pool", "linked", "--sandbox", "--", "./convert"
    site.start(*words, log="worker", cwd=current, env={"PWD": str(current), "TMPDIR": str(host.temporary)})
    assert host.ask("linked", "x") == "1\n"
    current.unlink()
    current.symlink_to("releases/2")
    shutil.rmtree(site.folder / "releases/1")
    assert host.ask("linked", "x") == "2\n"
    assert site.run("zhit", "reload", "--pool", "linked").split()[-1] == "done"  # The worker looks at its program.
    assert [worker["server"] for worker in host.workers() if worker["pool"] == "linked"] == ["working"]


def test_a_worker_removes_its_directories_even_while_a_debugger_reads_a_core_file(host, server):
    """The fixture `host` shuts the worker down, and checks the directories."""
    host.start("server", "--server", "--processes", "1", "--record-failed", "records", "--", server)
    host.ask("server", "kill -SEGV $PPID; exec sleep 1000", code=6)  # A command that ends could be answered before the signal arrives.
