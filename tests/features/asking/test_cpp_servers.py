"""`zhit broadcast --call`, and the ways in which a C++ server asks all others."""

import base64
import json
import re
import shutil

import pytest
from support import eventually

pytestmark = pytest.mark.needs("c++")

TO_SERVERS = "--broadcast-to-server"


@pytest.fixture
def both(cluster):
    """The servers of alpha and of beta."""
    return cluster.start("alpha", TO_SERVERS), cluster.start("beta", TO_SERVERS)


@pytest.fixture
def alone(cluster):
    cluster.write_layout("alpha")
    return cluster


def test_identical_errors_share_a_line_and_others_name_their_process(cluster, both):
    alpha, beta = both
    output, errors = cluster.broadcast("--call", "relaod", code=1)
    assert output == ""
    assert re.match(r"alpha/w1,beta/w1 failed: AttributeError: cannot call relaod: .*--methods lists them\nthe method", errors)
    assert " failed: Locked: " in cluster.broadcast("--call", "lock", code=1)[1]

    for pid in (alpha[0], beta[1]):
        cluster.site.write(f"trouble-{pid}", "raise")
    output, errors = cluster.broadcast("--call", "drop_cache", "=tiles/", code=1)
    assert sorted(output.splitlines()) == [f"alpha/w1/{alpha[1]}: 2", f"beta/w1/{beta[0]}: 2"]
    assert errors.startswith(f"alpha/w1/{alpha[0]},beta/w1/{beta[1]} failed: Locked: the cache is locked\n")
    assert "expected 2 = 0 ok + 2 failed" in errors
    assert cluster.dropped() == sorted([alpha[1], beta[0]])

    report = json.loads(cluster.broadcast("--json", "--to", "alpha", "--call", "drop_cache", "=", code=1)[0])
    raised, returned = report["members"][0]["servers"]
    assert (raised["pid"], raised["error"]["class"], returned) == (alpha[0], "Locked", {"pid": alpha[1], "value": 1})


def test_methods_and_equal_values_are_folded(cluster, both):
    assert both
    listing = cluster.broadcast("--methods")[0].splitlines()
    assert listing[0] == "alpha/w1,beta/w1 (2)"
    assert {"  drop_cache(text prefix) -> int64", "  in_c()"} < set(listing)
    assert cluster.broadcast("--fold", "--call", "in_c")[0] == "alpha/w1,beta/w1 (2)\n  7\n"
    assert "write factor:=2\n" in cluster.broadcast("--call", "echo", 'usage:={"owner":"","loads":[]}', "factor=2", code=1)[1]
    assert "use zhit broadcast --call" in cluster.call("drop_cache", "=x", code=1)[1]
    assert "zhit client --call" in cluster.broadcast("--call", "pid", code=1)[1]


def test_which_plain_requests_fail(alone):
    alone.start("alpha", TO_SERVERS)
    assert "Locked" in alone.broadcast('{"method":"lock"}', code=1)[1]
    assert "--call" in alone.broadcast("clear cache", code=1)[1]
    alone.broadcast("exit", code=1)  # In Base64, this word begins with a brace.
    for exempt in (base64.b64encode(b'{"method":"lock"}\n').decode(), "stats", "", '{"method":"in_c"}'):
        assert alone.broadcast(exempt)[1].startswith("expected 1 = 1 ok")
    assert "--call" in alone.zhit("broadcast", "--all", "--no-strict", "reload")[1]
    alone.zhit("broadcast", "--all", "reload", code=1)


def test_a_command_gets_no_call_and_its_reply_is_not_judged(alone):
    error = json.dumps({"error": {"classes": ["native:Locked"], "message": "no", "traceback": ""}})
    alone.start("alpha", "--on-broadcast", f"touch ran; echo '7 {error}'")
    assert "--on-broadcast" in alone.broadcast("--call", "drop_cache", "=x", code=1)[1]
    assert TO_SERVERS in alone.call("clear", "=x", code=1)[1]
    assert not (alone.site.folder / "ran").exists()
    for flags in ([], ["--stream"]):
        assert alone.broadcast(*flags, "reload")[0] == f"alpha/w1: 7 {error}\n"


def test_without_the_flag_calls_fail_and_name_it(alone):
    alone.start("alpha")
    output, errors = alone.broadcast("--call", "drop_cache", "=x", code=1)
    assert (output, TO_SERVERS in errors) == ("", True)
    assert TO_SERVERS in alone.call("clear", "=x", code=1)[1]
    alone.broadcast("reload", code=1)
    assert not alone.dropped()


def test_values_travel_in_both_directions_without_zhit_on_the_path(alone):
    alone.worker_program = str(alone.site.folder / "bin/zhit")
    pids = alone.start("alpha", TO_SERVERS, env={"PATH": "/nonexistent"})
    usage = {"owner": "Zoë\n", "loads": [0.5, 3.0]}
    assert json.loads(alone.call("ask_with_a_record")[0]) == {f"alpha/w1/{pid}": usage for pid in pids}
    assert alone.call("ask", "=nothing")[0] == "2\n"
    assert alone.call("ask_in_plain_text", '={"method":"in_c"}')[0] == "0\n"
    assert "the method has run, but its result does not fit" in alone.call("ask_for_text", code=1)[1]
    assert "not UTF-8" in alone.call("ask_in_latin1", code=1)[1]
    assert not alone.dropped()
    assert "cannot start one" in alone.call("ask", "=ask_again", code=1)[1]


def test_a_server_that_exits_with_0_has_failed(alone):
    alone.start("alpha", TO_SERVERS)
    for _ in range(5):  # The status depends on whether the worker has already seen the exit.
        output = eventually("both servers answer", lambda: (text := alone.broadcast("--call", "in_c")[0]).count("\n") == 2 and text)
        alone.site.write("trouble-" + re.findall(r"(\d+):", output)[0], "exit")
        assert "expected 1 = 0 ok + 1 failed" in alone.broadcast("--call", "drop_cache", "=x", code=1)[1]


def test_too_large_arguments_run_nothing_but_too_large_results_have_run(alone):
    pids = alone.start("alpha", TO_SERVERS)
    size = 768 * 1024 - 200  # The rest of the call needs some room.
    assert json.loads(alone.call("send_bytes", f"size:={size}")[0]) == {f"alpha/w1/{pid}": size for pid in pids}
    assert "larger than 768 KiB, so nothing ran" in alone.call("send_bytes", f"size:={size + 200}", code=1)[1]
    for _, errors in alone.broadcast("--call", "text", "size:=500000", code=1), alone.call("fetch_text", "size:=500000", code=1):
        assert "the method ran, but" in errors
        assert "arrived from 0 servers" in errors


def test_stderr_cannot_spoil_the_report(alone):
    """The wrapper writes more than a socket holds, in lines that look like the report."""
    wrapper = alone.site.write(
        "noisy", f'#!/bin/sh\nyes \'{{"members":[]}}\' | head -n 30000 >&2\nexec {alone.site.folder}/bin/zhit "$@"\n'
    )
    wrapper.chmod(0o755)
    alone.server = alone.site.write("wrapped", f"#!/bin/sh\nZHIT_PROGRAM={wrapper} exec {alone.server}\n")
    alone.server.chmod(0o755)
    alone.start("alpha", TO_SERVERS)
    assert alone.call("ask", "=nothing")[0] == "2\n"


def test_a_service_that_a_broadcast_started_can_ask(alone):
    pids = alone.start("alpha", TO_SERVERS, env={"ZHIT_BROADCAST": "1" * 32})
    alone.call("clear", "=x")
    assert alone.dropped() == pids


def test_a_program_that_the_command_of_a_broadcast_runs_gets_its_id(site):
    words = ["zhit", "client", "--local", "--handler", "echo $ZHIT_BROADCAST", "x"]
    assert site.run(*words, env={"ZHIT_BROADCAST": "1" * 32}).strip() == "1" * 32


@pytest.mark.parametrize("is_default_file", [False, True])
def test_a_server_still_asks_its_host_after_a_typo_in_the_layout(alone, is_default_file):
    site = alone.site
    layout = site.folder / "cluster.yaml"
    if is_default_file:
        layout = site.write("zhit/layout.yaml", layout.read_text())
        site.start("zhit", "worker", "--host", "alpha", "--pool", "maps", TO_SERVERS, "--server", "--", alone.server)
    else:
        alone.start("alpha", TO_SERVERS)
    alone.call("pid")
    good = site.write("good.yaml", layout.read_text())
    layout.write_text(good.read_text() + "host: beta\n")
    assert alone.call("ask_in_plain_text", '={"method":"drop_cache","args":["x"]}', layout=good)[0] == "0\n"
    assert alone.dropped() == sorted(alone.servers("alpha"))
    alone.broadcast("stats", code=2, layout=layout)


@pytest.mark.needs("landlock")
def test_a_sandbox_is_named_as_the_reason(alone):
    alone.site.start("zhit", "worker", "--host", "alpha", "--pool", "maps", TO_SERVERS, "--sandbox", "--server", "--", alone.server)
    assert "runs in a sandbox" in alone.call("clear", "=x", code=1, layout=None)[1]


def test_a_server_asks_its_own_cluster_although_the_default_layout_is_another(cluster):
    cluster.site.write("zhit/layout.yaml", "cluster: production\n")
    cluster.site.start("zhit", "worker", "--pool", "maps", "--builtin", "hello", "--on-broadcast", "touch production", log="production")
    cluster.site.run("zhit", "ping", "--wait-ready", "1m")
    servers = cluster.start("alpha", TO_SERVERS) + cluster.start("beta", TO_SERVERS)
    assert cluster.call("ask_in_plain_text", '={"method":"drop_cache","args":["x"]}')[0] == "0\n"
    assert cluster.dropped() == sorted(servers)
    assert not (cluster.site.folder / "production").exists()


def test_a_host_that_the_layout_lacks_fails_calls_and_servers_even_with_no_strict(cluster, both):
    alpha, _ = both
    output, errors = cluster.broadcast("--json", "--no-strict", "--call", "drop_cache", "=x", code=3, layout=None)
    (omitted,) = json.loads(output)["omitted"]
    assert (omitted["what"], omitted["name"], "--layout" in omitted["why"]) == ("host", "beta", True)
    assert "not asked: beta" in errors
    assert cluster.dropped() == alpha
    for selection, code in (["--to", "alpha"], 0), (["--except", "b*"], 2):
        cluster.broadcast(*selection, "--call", "nothing", code=code, layout=None)
    for flags, code in ([], 3), (["--no-strict"], 0):
        assert json.loads(cluster.broadcast("--json", *flags, "stats", code=code, layout=None)[0])["omitted"] == [omitted]

    layout = cluster.site.folder / "cluster.yaml"
    for spoil in (lambda: layout.write_text("hosts: {"), layout.unlink):
        spoil()
        assert cluster.call("ask_in_plain_text", "=stats", layout=None)[0] == "3\n"
        assert list(json.loads(cluster.call("try_to_clear", "=x", layout=None)[0])["failed"]) == ["beta"]


def test_a_host_that_is_down_may_have_the_pool_unless_it_is_skipped(cluster):
    cluster.start("alpha", TO_SERVERS)
    cluster.broadcast("--call", "nothing", code=3, layout=None)
    cluster.broadcast("--skip-unreachable", "--call", "nothing", layout=None)


def test_a_pool_on_one_host_needs_no_layout(cluster):
    cluster.start("alpha", TO_SERVERS)
    cluster.start("beta", TO_SERVERS, pool="other")
    output, errors = cluster.broadcast("--json", "--call", "nothing", layout=None)
    assert (json.loads(output)["omitted"], errors.count("not asked")) == ([], 0)


@pytest.mark.needs("root", "setpriv")
def test_another_user_is_not_advised_to_use_a_listener(cluster):
    site = cluster.site
    site.folder.chmod(0o755)
    (site.folder / "run").mkdir(mode=0o700)
    shutil.copy(site.folder / "bin/zhit", site.folder / "copy")
    site.run("setpriv", "--reuid=33", "--regid=33", "--clear-groups", "./copy", "broadcast", "x", code=2)
    assert "call a method that asks all servers" in site.log("run")
    assert "zhit listen" not in site.log("run")


@pytest.mark.parametrize(
    ("words", "advice"),
    [
        (["restart", "nginx"], "quote a request of several words"),
        (["--call", "m", "word"], "write name=TEXT"),
        (["--call", "m", "body@-"], "name@/dev/stdin"),
        (["--call", "m", "body@large"], "larger than 768 KiB, so nothing ran"),
        (["--call", "m", "--stream"], "cannot be used with"),
    ],
)
def test_wrong_arguments_are_refused_with_advice(cluster, words, advice):
    cluster.site.write("large", "x" * 800_000)
    assert advice in cluster.broadcast(*words, code=2)[1]
