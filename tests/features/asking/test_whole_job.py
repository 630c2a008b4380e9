"""A .NET application clears the cache of every C++ server. tests/system/upgrade.rs repeats this file with released workers."""

import json
import os
import signal
import subprocess

import fixtures
import pytest
from support import PATIENCE

pytestmark = pytest.mark.needs("c++", "dotnet")

CALLER = """
using System;
using System.Collections.Generic;
using System.Text.Json;

await using var hit = new Zhit(args[0]);
Console.WriteLine(await hit.CallAsync<int>("pid"));
while (Console.ReadLine() is string method)
{
    try { Console.WriteLine(JsonSerializer.Serialize(await hit.CallAsync<Dictionary<string, object>>(method, "tiles/"))); }
    catch (Zhit.Raised raised) { Console.WriteLine(JsonSerializer.Serialize(new[] { raised.Name, raised.Message })); }
}
"""


class Caller:
    """One Hit on alpha."""

    def __init__(self, cluster):
        site = cluster.site
        program = fixtures.dotnet_page(CALLER)
        address = site.listener("--layout", "cluster.yaml", "--host", "alpha", "--pool", "maps", "--wait", f"{PATIENCE}s")
        self.process = site.start(*program, address, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.pid = int(self.process.stdout.readline())

    def call(self, method):
        print(method, file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())


def test_every_process_on_both_hosts_drops_its_cache(cluster):
    alpha = cluster.start("alpha", "--broadcast-to-server")
    caller = Caller(cluster)
    beta = cluster.start("beta", "--broadcast-to-server")
    names = [f"{host}/w1/{pid}" for host, pids in (("alpha", alpha), ("beta", beta)) for pid in pids]
    assert caller.call("clear") == dict.fromkeys(names, 2)
    assert cluster.dropped() == sorted(alpha + beta)
    assert caller.call("clear") == dict.fromkeys(names, 0)
    output, errors = cluster.broadcast("--call", "drop_cache", "prefix=fonts/")
    assert sorted(output.splitlines()) == sorted(f"{name}: 1" for name in names)
    assert errors.startswith("the method returned in 4 servers\nexpected 2 = 2 ok in ")


def test_the_error_has_the_values_that_arrived_and_who_failed(cluster):
    cluster.write_layout("alpha", "beta", "gamma")
    alpha = cluster.start("alpha", "--broadcast-to-server")
    caller = Caller(cluster)
    raising, crashing = cluster.start("beta", "--broadcast-to-server")
    (frozen,) = set(alpha) - {caller.pid}
    cluster.site.write(f"trouble-{raising}", "raise")
    cluster.site.write(f"trouble-{crashing}", "crash")
    os.kill(frozen, signal.SIGSTOP)

    outcome = caller.call("try_to_clear")
    assert outcome["values"] == {f"alpha/w1/{caller.pid}": 2}
    assert cluster.dropped() == [caller.pid]
    failed = outcome["failed"]
    assert failed.pop(f"beta/w1/{raising}") == "Locked: the cache is locked"
    assert "signal 9" in failed.pop(f"beta/w1/{crashing}")
    assert failed.pop(f"alpha/w1/{frozen}").startswith("hung: ")
    assert failed.pop("gamma").startswith("unreachable: ")
    assert not failed


def test_the_only_slot_can_ask_its_own_process(cluster):
    cluster.write_layout("alpha")
    (pid,) = cluster.start("alpha", "--broadcast-to-server", processes=1)
    caller = Caller(cluster)
    assert caller.call("clear") == {f"alpha/w1/{pid}": 2}
    cluster.site.write(f"trouble-{pid}", "raise")
    name, message = caller.call("clear")
    assert name == "Incomplete"
    assert f"drop_cache returned in 0 servers, but not in alpha/w1/{pid} (Locked: the cache is locked)" in message
    assert cluster.dropped() == [pid]


def test_a_plain_request_that_every_server_rejects_fails(cluster):
    cluster.write_layout("alpha")
    cluster.start("alpha", "--broadcast-to-server")
    for flags in ([], ["--stream"]):
        output, errors = cluster.broadcast(*flags, "reload", code=1)
        assert output.count("alpha/w1: ") == 2
        assert "alpha/w1 failed: exit 1: ValueError: " in errors
        assert "use zhit broadcast --call METHOD" in errors
