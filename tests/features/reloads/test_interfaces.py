"""Servers hand their methods over when they start, and a reload refuses a release that would break callers.

core/src/fleet/tests/releases.rs has the series of releases, and codegen/ tests which changes break."""

from __future__ import annotations

import signal
import sys

import pytest
from support import ROOT, Site, eventually

from .native import WAIT, call, install, ping, program, reload

pytestmark = pytest.mark.needs("cc")

# The annotation must not be evaluated.
SOURCE = """
class Shop:
    def release(self): return {release}
    def words(self, {page}: "print('evaluated')"): return {release}
"""
COMMANDS = {"c": ["./server"], "python": [sys.executable, "-m", "zhit.host", "shop:Shop"]}
ADVICE = "--pool p --allow-breaking"


def put(site: Site, release: int, page: str = "page") -> None:
    """Installs a release in both languages."""
    install(program(release, *([] if page == "page" else [f'-DPAGE="{page}"'])), site.folder / "server")
    site.write("shop.py", SOURCE.format(release=release, page=page))


def start(site: Site, command: list[str], *flags: str) -> None:
    site.env["PYTHONPATH"] = str(ROOT / "python")
    put(site, 1)
    site.worker("--pool", "p", *flags, "--server", "--", *command)


def takes_over(site: Site, release: int) -> None:
    eventually("the trial ends", lambda: call(site, "release") == str(release) and "trial" not in ping(site))


@pytest.mark.parametrize(
    ("language", "flags"),
    [
        ("python", "--processes 2"),
        pytest.param("c", "--processes 2 --min-processes 1 --preload --max-hits 1 --sandbox", marks=pytest.mark.needs("landlock")),
    ],
)
def test_a_renamed_parameter_needs_the_flag_but_its_rollback_does_not(site, language, flags):
    start(site, COMMANDS[language], *flags.split())
    put(site, 2, "number")
    refusal, change = reload(site, code=3).splitlines()[1:]
    assert "refused: the new release would break callers" in refusal
    assert refusal.endswith(ADVICE)
    assert change.startswith("  words: ")
    assert "page" in change
    assert [site.run("zhit", "client", "--pool", "p", *WAIT, "--call", "words", "page:=1") for _ in range(3)] == ["1\n"] * 3
    assert "on trial" in reload(site, "--allow-breaking")
    takes_over(site, 2)
    put(site, 1)
    assert "on trial" in reload(site)
    takes_over(site, 1)
    assert "did not compare" not in site.log("run")
    assert "evaluated" not in site.log("worker")


def test_after_sighup_the_log_and_ping_name_the_change_and_the_command(site):
    start(site, COMMANDS["python"], "--preload")
    put(site, 2, "number")
    site.processes[0].send_signal(signal.SIGHUP)
    eventually("the log has the refusal", lambda: "would break callers" in site.log("worker"))
    eventually("ping has it too", lambda: "would break callers" in ping(site))
    for text in site.run("zhit", "ping", code=3), site.log("worker"):
        assert "what breaks: words: " in text
        assert ADVICE in text
    assert call(site, "release") == "1"


def test_without_an_old_server_the_release_serves_but_stops_the_rollout(site):
    start(site, COMMANDS["c"], "--stop-first")
    put(site, 2, "number")
    assert "breaks callers, but serves because no old server" in reload(site, code=3)
    assert call(site, "release") == "2"
    assert ADVICE in site.run("zhit", "ping", code=3)


def test_reload_says_that_it_did_not_compare_with_a_server_that_lists_nothing(site):
    start(site, ["env", "-u", "ZHIT_INTERFACE", "./server"])
    put(site, 2, "number")
    assert "on trial" in reload(site)
    assert "did not compare the interfaces: the new server has not listed its methods" in site.log("run")
