"""`Later` runs a block of calls as a whole Hit, in one request. Later.cs contains the scenarios."""

import itertools
import select
import subprocess
import sys

import fixtures
import pytest
from common import frame
from quits import check_quits
from support import LIBRARIES, PATIENCE, eventually, free_port

from .shops import LANGUAGES, log, serve
from .test_keeping import MODES, Relay

pytestmark = pytest.mark.needs("dotnet")

RUNTIMES = ["dotnet", pytest.param("mono", marks=[pytest.mark.release, pytest.mark.needs("mono")])]

# Refuses `all` as a server with an older library does.
OLD_SERVER = """
import server
server.serve(list, lambda state, request: b'{"error":{"classes":["builtins:ValueError"],"message":"unknown request"}}\\n')
"""
# Reports success without a reply to any call.
HASTY_SERVER = """
import server
server.serve(list, lambda state, request: b'{"value":null,"ran":0}\\n')
"""


def listen(site):
    return "tcp://" + site.listener("--wait", "30s", address=f"127.0.0.1:{free_port()}")


def run(site, scenario, address, *arguments, mode="blocking", runtime="dotnet"):
    return site.run(*fixtures.dotnet("Later", runtime), scenario, mode, address, *arguments).splitlines()


def fates(lines):
    """Returns what each placeholder says about its call."""
    return [line if line == "returned" else line.split(": ")[2] for line in lines]


@pytest.mark.parametrize("runtime", RUNTIMES)
@pytest.mark.parametrize("language", LANGUAGES)
def test_calls_copy_their_arguments_and_use_earlier_results(site, language, runtime):
    serve(site, language)
    address = listen(site)
    for mode in MODES:
        site.write("log", "")
        ending = "committed" if language == "python" else "destroyed"
        assert run(site, "results", address, mode=mode, runtime=runtime) == ["4 4 100000 5000 100000 100000", "200012 14 4", ending]


@pytest.mark.parametrize("runtime", RUNTIMES)
@pytest.mark.parametrize("language", LANGUAGES)
def test_any_result_is_an_argument_of_typed_and_untyped_calls(site, language, runtime):
    serve(site, language)
    relay, sent = Relay(listen(site)), bytearray()
    relay.forward = lambda listener, data: (sent.extend(data), listener.sendall(data))
    values, unknown, thrown = run(site, "arguments", relay.address, runtime=runtime)
    assert values == "10.5 18 6 3, the placeholder of sum"
    assert b'"names":["count","price"]' in sent
    assert "has not run yet" in thrown and b"unsent" not in sent
    assert unknown.startswith("MissingMethodException: cannot call IShop.Unknown")
    assert log(site).count("typed") == 1


@pytest.mark.parametrize(
    ("language", "name", "large"), [("python", "factory", "0"), pytest.param("c++", "", "7", marks=pytest.mark.needs("c++"))]
)
def test_an_enum_travels_as_in_other_calls(site, language, name, large):
    serve(site, language, name)
    assert run(site, "enums", listen(site), mode="async") == [large] * 2
    assert log(site).count("factory") == (3 if name else 0)  # Only the first block needs an extra Hit.


def test_a_factory_that_needs_arguments_can_be_called_only_by_name(site):
    serve(site, "python", "locked")
    typed, by_name = run(site, "factory", listen(site))
    assert typed.endswith("call it by name, or use With") and by_name == "returned"


@pytest.mark.parametrize("language", LANGUAGES)
def test_an_error_stops_the_block_and_keeps_earlier_results(site, language):
    serve(site, language)
    lines = run(site, "fail", listen(site))
    assert lines[0].startswith("Raised 70") and lines[0].endswith("sold out")
    assert fates(lines[1:]) == ["returned", "it failed", "it did not run"]
    assert log(site) == ["before", *["rolled back"] * (language == "python")]


def test_errors_of_open_and_exit_are_thrown(site):
    serve(site, "python")
    address = listen(site)
    lines = run(site, "cart", address, "open")
    assert (lines[0], fates(lines[1:])) == ("Raised 70: KeyError: 'closed today'", ["it did not run"] * 3)
    assert run(site, "cart", address, "exit") == ["Raised 70: OSError: disk full", *["returned"] * 3]
    assert run(site, "fail", address, "exit")[0] == "Raised 70: RuntimeError: sold out + OSError: disk full"


@pytest.mark.parametrize(("method", "error"), [("crash", "Lost"), ("stall", "Failed 124")])
@pytest.mark.parametrize("language", LANGUAGES)
def test_after_a_crash_or_deadline_all_calls_may_have_run_and_none_commits(site, language, method, error):
    serve(site, language)
    address = listen(site)
    lines = run(site, method, address, mode="async")
    assert lines[0].startswith(error)
    assert fates(lines[1:]) == ["it may have run"] * 3
    site.write("go", "")
    assert run(site, "fail", address)[0].startswith("Raised")  # The only slot is free, so the first Hit has ended.
    assert not {"after", "committed"} & set(log(site))


def test_after_a_cancellation_all_calls_may_have_run(site):
    serve(site, "python")
    caller = site.start(
        *fixtures.dotnet("Later"), "cancel", "async", listen(site), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    )
    eventually("the block runs", lambda: "before" in log(site))
    lines = caller.communicate("\n", PATIENCE)[0].splitlines()
    site.write("go", "")
    assert "CanceledException" in lines[0]
    assert fates(lines[1:]) == ["it may have run"] * 3


def test_no_call_ran_after_busy(site):
    lines = run(site, "cart", site.listener("--pool", "none", "--wait", "100ms"))
    assert lines[0].startswith("Busy")
    assert fates(lines[1:]) == ["it did not run"] * 3


def test_no_call_ran_if_the_listener_says_so(site):
    serve(site, "python")
    relay = Relay(listen(site))
    relay.forward = lambda listener, data: listener.sendall(frame(b"H", b"unknown=option"))
    lines = run(site, "cart", relay.address)
    assert lines[0].startswith("Lost 2")
    assert fates(lines[1:]) == ["it did not run"] * 3


def test_an_older_server_is_told_to_upgrade(site):
    site.worker("--server", "--", sys.executable, "-c", OLD_SERVER, env={"PYTHONPATH": str(LIBRARIES / "python")})
    lines = run(site, "cart", listen(site))
    assert lines[0].endswith("upgrade its library to zhit 0.18.0 or newer: unknown request")
    assert fates(lines[1:]) == ["it did not run"] * 3


def test_a_reply_that_omits_a_call_is_an_error(site):
    site.worker("--server", "--", sys.executable, "-c", HASTY_SERVER, env={"PYTHONPATH": str(LIBRARIES / "python")})
    lines = run(site, "cart", listen(site))
    assert "its results do not match the 4 calls" in lines[0]
    assert fates(lines[1:]) == ["it may have run"] * 3


@pytest.mark.parametrize("runtime", RUNTIMES)
@pytest.mark.parametrize("mode", MODES)
def test_misuse_is_refused_before_anything_is_sent(site, mode, runtime):
    expected = [
        *["ArgumentException: cannot run later: the block is asynchronous"] * 4,
        *(f"ArgumentException: cannot call {name} later with a Stream, Into or IProgress" for name in ("read", "write", "work")),
        "ArgumentException: cannot call work later with a CancellationToken",
        "ArgumentException: cannot send argument 1 of total: it stands for the server",
        "InvalidOperationException: cannot turn the placeholder of cart into text",
        "InvalidCastException",
        "InvalidOperationException: cannot get the result of sum: its block has not run yet",
        "ArgumentException: cannot queue IShop.Total: an argument uses s",
        "ArgumentException: cannot queue this expression",
        *["InvalidOperationException: cannot run later in a session"] * 2,
        "InvalidOperationException: cannot get the result of cart: its block has not run yet",
        "InvalidOperationException: cannot get the result of cart: it did not run",
        "InvalidOperationException: cannot call put: its block has already returned",
        *["ArgumentException: cannot send argument 1 of total: a placeholder is valid only in its own block"] * 2,
        "CanceledException",
        "IOException: cannot connect",
        "InvalidOperationException: cannot get the result of cart: it did not run",
        "InvalidOperationException: cannot run later: this Hit has been used or closed",
    ]
    lines = run(site, "refusals", f"tcp://127.0.0.1:{free_port()}", mode=mode, runtime=runtime)
    assert [part if part in line else line for part, line in zip(expected, lines, strict=True)] == expected


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("language", LANGUAGES)
def test_a_block_takes_two_round_trips_on_a_kept_connection(site, language, mode):
    serve(site, language)
    relay, chunks = Relay(listen(site)), []

    def recorder(direction):
        def copy(receiver, data):
            chunks.append((direction, data))
            receiver.sendall(data)

        return copy

    relay.forward, relay.answer = recorder("out"), recorder("in")
    caller = site.start(*fixtures.dotnet("Later"), "repeat", mode, relay.address, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def has_reused():  # On a busy machine, the check may time out, and the client then dials again.
        chunks.clear()
        before = len(relay.clients)
        print(file=caller.stdin, flush=True)
        assert select.select([caller.stdout], [], [], PATIENCE)[0], "the Hit hangs"
        assert caller.stdout.readline() == "2\n"
        return len(relay.clients) == before

    eventually("a Hit reuses the connection", has_reused)
    assert [direction for direction, _ in itertools.groupby(direction for direction, _ in chunks)] == ["out", "in", "out", "in"]


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize(("is_allowed", "can_cancel"), [(True, False), (False, False), (True, True)])
def test_later_quits_with_its_request_only_if_the_listener_allows_it(site, mode, is_allowed, can_cancel):
    def run_three(proxy):
        assert run(site, "three", proxy, *["token"] * can_cancel, mode=mode) == ["2"] * 3

    serve(site, "python")
    check_quits(listen(site), run_three, is_allowed, can_cancel)
