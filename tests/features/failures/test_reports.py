"""A hang report begins with the hung thread, with either debugger."""

from __future__ import annotations

import shutil
import sys

import pytest
from support import ROOT, Site, eventually

from .library import report, server, with_default_core_limit

pytestmark = pytest.mark.needs("cc")

IN_PYTHON = "import signal, zhit; zhit.serve(lambda: None, lambda state, request: signal.pause())"
LABEL = "The hung thread of slot w1/"


def with_only(site: Site, debugger: str) -> dict[str, str]:
    """Returns an environment in which a worker finds no other debugger."""
    (site.folder / "bin" / debugger).symlink_to(str(shutil.which(debugger)))
    return {"PATH": str(site.folder / "bin")}


def check_hung_stack(site: Site, function: str = "never_returns") -> None:
    eventually("the log names a report", lambda: "see the report" in site.log("worker"))
    text = report(site, site.log("worker"), LABEL)
    assert text.count(LABEL) == 1 and "crashed here" not in text, text
    head, _, stacks = text.partition(LABEL)
    assert "#0" not in head and function in stacks.split("\n\n")[0], text


@pytest.mark.parametrize("debugger", [pytest.param(name, marks=pytest.mark.needs(name)) for name in ("gdb", "eu-stack")])
def test_a_process_with_one_slot(site: Site, debugger: str) -> None:
    site.worker("--processes", "1", "--server", "--", server(), env=with_only(site, debugger), preexec_fn=with_default_core_limit)
    site.run("zhit", "client", "--timeout", "1s", "hang", code=None)
    check_hung_stack(site)


@pytest.mark.needs("gdb")
def test_a_python_server_that_starts_a_thread_for_each_hit(site: Site) -> None:
    site.env["PYTHONPATH"] = str(ROOT / "python")
    site.worker("--processes", "2", "--server", "--", sys.executable, "-c", IN_PYTHON, preexec_fn=with_default_core_limit)
    site.run("zhit", "client", "--timeout", "1s", "hang", code=None)
    check_hung_stack(site, "pause")


@pytest.mark.needs("eu-stack")
def test_a_shared_process_in_which_another_request_is_merely_running(site: Site) -> None:
    site.worker("--slots", "2", "--grace", "1s", "--server", "--", server(), env=with_only(site, "eu-stack"))
    site.start("zhit", "client", "wait")
    eventually("the other request runs", lambda: " runs " in site.run("zhit", "ping", "--hits"))
    site.run("zhit", "client", "--timeout", "1s", "hang", code=None)
    check_hung_stack(site)
