"""In PHP, only `Instance::with` commits, and closing throws what the cleanup threw. commits.php contains the scenarios."""

from pathlib import Path

import pytest

from ..dotnet.shops import LANGUAGES, assert_begin, log, serve, serve_program

pytestmark = pytest.mark.needs("php")

REFUSAL = "LogicException: cannot use a class with __exit__ outside Instance::with"


def run(site, scenario):
    page = Path(__file__).with_name("commits.php")
    return site.run("php", "-d", "display_errors=stderr", page, scenario, site.listener("--wait", "30s")).splitlines()


def test_only_a_block_that_ends_normally_commits(site):
    serve(site, "python")
    assert_begin(
        run(site, "blocks"),
        "normal: returned 3.5",
        'caught: returned "RuntimeError"',
        r"raised: Zhit\Raised: RuntimeError: sold out",
        "own: Error: own",
        r"commit fails: Zhit\Raised: OSError: disk full",
        "rollback fails: Error: own",
        r"open fails: Zhit\Raised: KeyError",
        r"closed: Zhit\Lost: cannot commit: the instance is closed",
        f"outside: {REFUSAL}",
        r"timeout: Zhit\Lost: cannot commit: the last call timed out",
        "next: returned",
        "ttl: LogicException: cannot use Instance::with on a Hit with a ttl",
    )
    assert log(site) == [*["committed"] * 2, *["rolled back"] * 2, "committed", *["rolled back"] * 4, "committed"]


def test_the_last_hit_of_a_session_follows_the_same_rule(site):
    serve(site, "python")
    assert_begin(
        run(site, "sessions"),
        "call: returned",
        "no call: returned",
        "own: Error: own",
        "arguments: InvalidArgumentException: cannot pass arguments to a resumed session",
        f"outside: {REFUSAL}",
        "abandoned: returned",
        "next: returned",
    )
    assert log(site) == ["a", *["committed"] * 2, *["rolled back"] * 4, "committed"]


@pytest.mark.parametrize("language", LANGUAGES)
def test_closing_throws_the_error_of_the_cleanup_unless_an_exception_leaves_the_block(site, language):
    serve(site, language, "Journal")
    block, own, session, no_call = run(site, "cleanup")
    assert "disk full" in block and "disk full" in session and "disk full" in no_call
    assert own == "own: Error: own"


def test_closing_reports_a_program_that_fails_at_its_exit(site):
    serve_program(site)
    assert_begin(
        run(site, "verdicts"),
        "clean: returned",
        r"with: Zhit\Failed: ",
        "own: Error: own",
        "destructor: returned",
        r"deadline: Zhit\Lost: cannot tell whether the program exited cleanly: the option deadline of 5 s passed",
    )


@pytest.mark.needs("php-pcntl")
def test_a_forked_child_leaves_the_verdict_to_its_parent(site):
    serve_program(site)
    assert_begin(run(site, "fork"), "child: returned", r"parent: Zhit\Failed: ")
