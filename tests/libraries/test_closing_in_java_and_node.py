"""What Java and Node commit, and which errors their closing throws. java/Closing.java and node/closing.mjs contain the scenes."""

from pathlib import Path

import fixtures
import pytest
from common import class_worker, tcp_listener
from support import eventually

JAVA, NODE = pytest.param("java", marks=pytest.mark.needs("javac")), pytest.param("node", marks=pytest.mark.needs("node"))

# The last request decides how it exits.
PROGRAM = """
while read -r line; do last=$line; echo noted; done
[ "$last" != linger ] || exec sleep 600
[ "$last" != fail ]
"""


def play(site, language, scene, address):
    command = fixtures.java("Closing") if language == "java" else ["node", Path(__file__).parent / "node/closing.mjs"]
    assert site.run(*command, scene, address) == "done\n"


def serve(site, name):
    class_worker(site, f"payments:{name}", "--processes", "1", "--slots", "2")
    return site.listener("--wait", "30s")


@pytest.mark.parametrize("language", [JAVA, NODE])
@pytest.mark.parametrize(
    ("scene", "events"),
    [
        ("last-outside", "pay rollback"),
        ("last-in-block", "pay pay commit"),
        ("last-without-call", "pay commit"),
        ("last-throws", "pay rollback"),
        ("cancelled", "pay rollback"),
    ],
)
def test_only_a_block_whose_last_call_finished_commits(site, language, scene, events):
    ledger = site.write("ledger", "")
    play(site, language, scene, serve(site, "Payments"))
    eventually("__exit__ has run", lambda: ledger.read_text().endswith(("commit\n", "rollback\n")))
    assert ledger.read_text().split() == events.split()


@pytest.mark.needs("javac")
def test_without_open_the_refusal_comes_before_the_method(site):
    ledger = site.write("ledger", "")
    play(site, "java", "outside", serve(site, "Payments"))
    assert ledger.read_text() == ""


@pytest.mark.parametrize("language", [JAVA, NODE])
def test_closing_throws_the_error_of_close_and_keeps_the_callers_own(site, language):
    play(site, language, "report", serve(site, "Report"))


@pytest.mark.parametrize("language", [JAVA, NODE])
@pytest.mark.parametrize(("scene", "is_kept"), [("program", False), ("program", True), ("stuck-program", False)])
def test_closing_waits_for_the_verdict_until_the_deadline(site, language, scene, is_kept):
    site.worker("--framing", "lines", "--exit-wait", "10m", "--", "sh", "-c", PROGRAM)
    play(site, language, scene, tcp_listener(site, "--wait", "30s") if is_kept else site.listener("--wait", "30s"))
