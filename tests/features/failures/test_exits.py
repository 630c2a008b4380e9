"""A server or program that exits at the wrong time never looks like a success, and its last words reach someone."""

from __future__ import annotations

import json
import re
import shlex
import sys
from pathlib import Path

import pytest
import zhit
from support import ROOT, Site, eventually, raises

from .library import ask, loss, report, server, without_core_files

pytestmark = pytest.mark.needs("cc")

SAVES_LATE = "while read -r line; do echo earlier >&2; echo stored; done; echo 'disk full' >&2; exit 7"
LATE_FAILURE = 'ended (exit 7) at the end of its input; its stderr: "disk full"'
IN_PYTHON = """
import os

class Library:
    def fail(self):
        os.write(2, b"the kernel file is missing\\n")
        os.abort()
"""


def serve(site: Site, *flags: str) -> str:
    site.worker(*flags, "--server", "--", server(), preexec_fn=without_core_files)
    return site.listener("--wait", "60s")


def test_an_exit_with_0_is_not_ok_and_the_report_names_the_setting(site: Site) -> None:
    error = loss(serve(site, "--processes", "1"), "stop no cells")
    assert "has ended (exit 0); see the report" in error and "no cells" not in error
    assert "no cells\n\nTo add such output to the caller's error, use --output-in-errors" in report(site, error, "no stacks")

    def last_crash() -> str | None:
        return json.loads(site.run("zhit", "ping", "--format", "json", code=None).splitlines()[0])["workers"][0].get("last_crash")

    assert eventually("ping has the crash", last_crash) == "exit 0"


@pytest.mark.parametrize("flags", [(), ("--preload",), ("--record", "records")], ids=["lent", "copy", "relayed"])
def test_the_error_quotes_the_output_of_its_own_hit_only(site: Site, flags: tuple[str, ...]) -> None:
    address = serve(site, "--processes", "1", "--output-in-errors", *flags)
    ask(address, "print secret")
    assert '; its last output was "first | no cells"; ' in loss(address, "print first", "stop no cells")
    ask(address, "print secret")
    assert "last output" not in loss(address, "crash")


def test_hits_that_share_a_process_get_none_of_its_output(site: Site) -> None:
    address = serve(site, "--slots", "2", "--output-in-errors")
    with zhit.Hit(address) as other:
        other.ask("print secret")
        error = loss(address, "stop mine")
        with raises(zhit.Lost) as caught:
            other.ask("print")
    assert "last output" not in error + str(caught[0])
    assert "because the process served several Hits" in report(site, error, "no stacks")


def test_a_python_pool_quotes_the_library_and_not_the_stack_dump(site: Site) -> None:
    site.write("library.py", IN_PYTHON)
    page = 'import zhit\ntry: zhit.Pool("library:Library", output_in_errors=True).call("fail")\nexcept zhit.Lost as error: print(error)'
    error = site.run(sys.executable, site.write("page.py", page), env={"PYTHONPATH": str(ROOT / "python")}, preexec_fn=without_core_files)
    assert '; its last output was "the kernel file is missing"' in error
    assert "Fatal Python error" in site.log("run")


@pytest.mark.parametrize("flags", [(), ("--reuse", "--max-hits", "1")], ids=["new", "reused"])
def test_the_log_has_a_failure_at_the_end_of_the_input(site: Site, flags: tuple[str, ...]) -> None:
    worker = site.worker("--framing", "lines", "--exit-wait", "60s", *flags, "--", "sh", "-c", SAVES_LATE)
    assert site.run("zhit", "client", "a", code=0 if flags else 1) == "stored\n"
    worker.terminate()
    worker.wait()
    assert site.log("worker").count(LATE_FAILURE) == 1


def test_a_local_client_prints_that_failure_once(site: Site) -> None:
    site.run("zhit", "client", "--local", "--framing", "lines", "--exit-wait", "60s", "--handler", SAVES_LATE, "a", code=1)
    assert site.log("run").count(LATE_FAILURE) == 1


def test_a_library_caller_gets_that_failure_too(site: Site) -> None:
    site.worker("--framing", "lines", "--exit-wait", "60s", "--", "sh", "-c", SAVES_LATE)
    with raises(zhit.Failed, "disk full") as caught, zhit.Hit(site.listener("--wait", "60s")) as hit:
        hit.ask("a")
    assert caught[0].code == 1
    eventually("the warning", lambda: LATE_FAILURE in site.log("worker"))


def test_serve_shows_a_server_that_fails_while_it_shuts_down(site: Site) -> None:
    serving = site.start("zhit", "serve", "--listen", "app.sock", "--", server(), log="serve", env={"CANNOT_SAVE": "1", "ZHIT_LOG": ""})
    eventually("it is ready", lambda: "ready on" in site.log("serve"))
    serving.terminate()
    assert serving.wait() == 0
    assert "has ended (exit 3)" in site.log("serve")


def test_a_memory_limit_that_replaces_every_server_is_logged_once(site: Site) -> None:
    # With both limits, zhit measures before each Hit.
    address = serve(site, "--processes", "1", "--max-memory", "32MiB", "--kill-memory", "1GiB")
    assert len({ask(address, "grow") for _ in range(6)}) == 6
    assert site.log("worker").count("zhit starts a new one after every Hit") == 1


@pytest.mark.parametrize(
    ("handler", "verdict"),
    [(("./missing",), "did not run"), (("sh", "-c", "./missing"), "did not run"), (("sh", "-c", "kill -SEGV $$"), "still crashes")],
    ids=["program", "wrapped", "crash"],
)
def test_a_replay_does_not_claim_a_repair_that_it_has_not_seen(site: Site, handler: tuple[str, ...], verdict: str) -> None:
    error = loss(serve(site, "--record-failed", "records"), "crash")
    record = Path(report(site, error, "--replay ").split("--replay ")[1].splitlines()[0])
    eventually("the record is written", lambda: record.exists() and b".zhit.txt on " in record.read_bytes())
    site.start("zhit", "worker", "--pool", "debug", "--", *handler, preexec_fn=without_core_files)
    site.run("zhit", "client", "--pool", "debug", "--wait", "60s", "--replay", record, code=1)
    assert verdict in site.log("run") and "no longer" not in site.log("run")


def test_the_commands_of_a_report_replay_the_crash_in_the_servers_cluster(site: Site) -> None:
    flags = ("--listen", "shop.sock", "--record-failed", "records", "--crashes", "crashes")
    site.start("zhit", "--cluster", "shop", "serve", *flags, "--", server(), log="serve", preexec_fn=without_core_files)
    eventually("it is ready", lambda: "ready on" in site.log("serve"))
    text = report(site, loss(str(site.folder / "shop.sock"), "crash"), "its own pool: ")
    replay, start = (shlex.split(re.findall(pattern, text)[0]) for pattern in (r"zhit .* --replay .*", r"its own pool: (.*) SERVER"))
    record = Path(replay[-1])
    eventually("the record is written", lambda: record.exists() and b".zhit.txt on " in record.read_bytes())
    site.start(*start, server(), preexec_fn=without_core_files)
    site.run(*replay, "--wait", "20s", code=6)
