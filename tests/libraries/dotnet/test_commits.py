"""In .NET, only `With` commits, and closing throws what the cleanup threw. Commits.cs contains the scenarios."""

import fixtures
import pytest
from common import tcp_listener

from .shops import assert_begin, log, serve, serve_program

pytestmark = pytest.mark.needs("dotnet")

MONO = [pytest.mark.release, pytest.mark.needs("mono")]


@pytest.fixture(params=["dotnet sync", "dotnet async", pytest.param("mono sync", marks=MONO), pytest.param("mono async", marks=MONO)])
def run(site, request):
    runtime, mode = request.param.split()

    def scenario(name, *words):
        return site.run(*fixtures.dotnet("Commits", runtime), mode, name, tcp_listener(site, "--wait", "30s"), *words).splitlines()

    return scenario


def test_a_block_commits_unless_an_exception_leaves_it(site, run):
    serve(site, "python")
    assert run("blocks") == [
        "typed: returned",
        "stream: returned",
        "caught: returned",
        "raised: Raised: RuntimeError: sold out",
        "own: FormatException: own",
        "commit fails: Raised: OSError: disk full",
        "rollback fails: FormatException: own",
        "open fails: Raised: KeyError: 'closed today'",
        "7",
    ]
    assert log(site) == ["a", *["committed"] * 3, *["rolled back"] * 2, "committed", "rolled back", "committed"]


def test_a_block_whose_last_call_is_unfinished_rolls_back_and_throws(site, run):
    serve(site, "python")
    assert_begin(
        run("unfinished"),
        "unsent: Lost: cannot commit: the last call timed out or was cancelled",
        "unsent, then another: returned",
        "cancelled in the queue: Lost: cannot commit: the last call timed out or was cancelled",
        "own stream: Lost: ",
        "closed: Lost: cannot commit: the Hit is closed",
        "running: Lost: cannot commit: a call is still running",
        "next: returned",
    )
    assert log(site) == ["rolled back", "committed", *["rolled back"] * 4, "committed"]


def test_outside_a_block_no_method_of_a_transaction_runs(site, run):
    serve(site, "python")
    refusal = "InvalidOperationException: cannot use a class with __exit__ outside hit.With"
    refusals = [f"{name}: {refusal}" for name in ("open", "call", "typed", "stream")]
    assert_begin(run("outside"), *refusals, "again: Lost: the Hit is closed, because its class needs hit.With", "next: returned")
    assert log(site) == ["rolled back", "committed"]


def test_with_refuses_a_block_that_it_could_not_commit_correctly(site, run):
    serve(site, "python")
    assert_begin(
        run("misuse"),
        *(f"{name}: ArgumentException: cannot run an asynchronous block in With" for name in ("async void", "async", "task")),
        "nested: InvalidOperationException: cannot begin a second block",
        "hidden task: ArgumentException: cannot commit: the block returned a task",
        "arguments: ArgumentException: cannot pass arguments to a resumed session",
        "ttl: InvalidOperationException: cannot use With on a Hit with a ttl",
    )
    assert log(site) == ["rolled back"] * 2


@pytest.mark.parametrize("language", ["python", pytest.param("c++", marks=pytest.mark.needs("c++"))])
def test_dispose_throws_the_error_of_the_cleanup_unless_the_last_call_failed(site, run, language):
    serve(site, language, "Journal")
    lines = run("cleanup", "spoil")
    assert [line.partition(":")[0] for line in lines if "disk full" in line] == [
        "dispose",
        "opened",
        "recovered",
        "close after a failure",
        "block",
    ]
    assert lines[2].endswith("sold out") and lines[6] == "own: FormatException: own"


def test_closing_reports_a_program_that_fails_at_its_exit(site, run):
    serve_program(site)
    assert_begin(
        run("verdicts"),
        "clean: returned",
        "dispose: Failed: ",
        "cancelled: OperationCanceledException: ",
        "deadline: Lost: cannot tell whether the program exited cleanly: no reply within the client's deadline",
    )
