"""With --preload, each server is a copy of one template, and the worker treats it like any other server."""

import os
import re
import signal

import pytest
from preloaded import Lost, Served, runs
from support import eventually, raises

PIDS = "TEMPLATE, os.getpid()"
CODE = "NUMBER = os.environ.get('ZHIT_PROCESS'); print('loaded'); import atexit; atexit.register(print, 'cleaned')"


@pytest.fixture
def served(site):
    return Served(site, CODE, "--processes", "2", "--max-hits", "1")


def test_each_server_is_a_new_copy_of_one_template(served):
    templates, copies = map(set, zip(*(served(PIDS) for _ in range(20))))
    assert (len(templates), len(copies - templates)) == (1, 20)
    served.stop()
    assert [served.log().count(text) for text in (": loaded", ": cleaned")] == [1, 1]


def test_copies_have_their_process_number_and_the_template_has_none(served):
    def on_both_processes():
        """If one process is still starting, the successor of the other one takes the second Hit, with the same number."""
        hits = served.hit(), served.hit()
        if {hit("NUMBER, os.environ['ZHIT_PROCESS']") for hit in hits} == {(None, "1"), (None, "2")}:
            return hits
        for hit in hits:
            hit.socket.close()

    eventually("two Hits have the numbers 1 and 2, and the template has none", on_both_processes)


def test_a_copy_is_the_workers_child_and_leads_its_own_process_group(served):
    assert served("os.getpgid(0) == os.getpid(), os.getppid()") == (True, served.process.pid)


def test_a_copys_output_is_logged_with_its_pid(served):
    pid = served("print('mine', flush=True) or os.getpid()")
    eventually("the log has the copy's output", lambda: f"server {pid}: mine" in served.log())


def test_a_crash_is_reported_and_ends_only_what_the_copy_has_started(site, served):
    first, second = served.hit(), served.hit()
    (template, pid), _ = first(PIDS), second("1")
    child = first("os.spawnlp(os.P_NOWAIT, 'setsid', 'setsid', 'sleep', '1000')")
    fork = first("os.fork() or os.setsid() or signal.pause()")
    with raises(Lost, "(signal 6)"):
        first("os.abort()")
    eventually("the report is there", lambda: list(site.folder.glob(f"crashes/**/*-{pid}.zhit.txt")))
    eventually("its processes have ended", lambda: not runs(child) and not runs(fork))
    assert {second("TEMPLATE"), served("TEMPLATE")} == {template}


def test_running_hits_and_their_processes_outlive_a_killed_template(served):
    hit = served.hit()
    orphan = hit(
        "(lambda r, w: (os.fork() or os.fork() and os._exit(0) or os.write(w, b'%9d' % os.getpid()) and signal.pause()) and int(os.read(r, 9)))(*os.pipe())"
    )
    os.kill(template := hit("TEMPLATE"), signal.SIGKILL)
    eventually("another template works", lambda: served("TEMPLATE") != template)
    assert (hit("TEMPLATE"), runs(orphan)) == (template, True)
    hit.socket.close()
    served.stop()
    assert [served.log().count(text) for text in (": loaded", ": cleaned")] == [2, 1]
    # The worker first notices either the end of the template, or an order that fails. It warns once.
    assert re.findall(r"WARN the template \(pid (\d+)\) .* another one", served.log()) == [str(template)]


def test_a_template_that_hangs_is_replaced(site):
    served = Served(site, "", "--processes", "1", "--max-hits", "1")
    os.kill(template := served("TEMPLATE"), signal.SIGSTOP)
    eventually("another template works", lambda: served("TEMPLATE") != template)
    assert f"the template (pid {template}) hangs" in served.log()
    eventually("the hung template has ended", lambda: not runs(template))
    served.stop()


def test_nothing_outlives_a_killed_worker_even_behind_a_wrapper_without_exec(site):
    served = Served(site, "", wrapper=("sh", "-c", '"$@"; exit', "sh"))
    pids = served(PIDS)
    served.process.kill()
    eventually("template and copy have ended", lambda: not any(map(runs, pids)))


def test_kill_memory_limits_each_copy(site):
    served = Served(site, "", "--processes", "1", "--kill-memory", "100MiB")
    template = served("TEMPLATE")
    with raises(Lost, "exceeded --kill-memory"):
        served("(b'x' * 120_000_000, signal.pause())")
    assert served("TEMPLATE") == template
    served.stop()


def test_kill_memory_limits_the_template(site):
    assert "needs more memory than --kill-memory" in Served(site, "x = b'x' * 120_000_000", "--kill-memory", "100MiB").failure()
