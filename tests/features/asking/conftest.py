"""A cluster whose workers get their layout from a flag, so that their servers inherit none."""

import functools
import ipaddress
import itertools
import os
from pathlib import Path

import fixtures
import pytest
from support import PATIENCE, eventually

ADDRESS = ipaddress.ip_address("127.128.0.0") + os.getpid()  # No other run has this address.
PORTS = itertools.count(7420)


class Cluster:
    def __init__(self, site):
        self.site = site
        # tests/system/upgrade.rs names the previous release here.
        self.worker_program = os.environ.get("ZHIT_OF_WORKERS", "zhit")
        self.write_layout("alpha", "beta")

    @functools.cached_property
    def server(self):
        return fixtures.c(Path(__file__).with_name("cache.cpp"), *fixtures.WARNINGS)

    def write_layout(self, *hosts):
        addresses = ", ".join(f"{host}: '{ADDRESS}:{next(PORTS)}'" for host in hosts)
        self.site.write("cluster.yaml", f"cluster: default\ninsecure: true\nhosts: {{{addresses}}}\n")

    def start(self, host, *flags, pool="maps", processes=2, env=None):
        """Starts a worker, and returns the process IDs of its servers."""
        before = self.servers(host)
        place = ["--layout", "cluster.yaml", "--host", host]
        words = ["--pool", pool, "--processes", str(processes), *flags, "--server", "--", self.server]
        self.site.start(self.worker_program, *place, "worker", *words, log=host, env=env)
        self.site.run("zhit", *place, "ping", host, "--pool", pool, "--wait-ready", f"{PATIENCE}s", seconds=2 * PATIENCE)
        eventually("all servers have started", lambda: len(self.servers(host) - before) == processes)
        self.await_route(host)
        return sorted(self.servers(host) - before)

    def await_route(self, host):
        """Waits until alpha's broker reaches the host, which it has seen as down until now."""
        words = ["zhit", "--layout", "cluster.yaml", "--host", "alpha", "broadcast", "--all", "--dry-run", "--to", host]
        eventually(f"alpha reaches {host}", lambda: f"{host}/w" in self.site.run(*words, code=None))

    def servers(self, host):
        return {int(path.name.partition("-")[2]) for path in self.site.folder.glob("server-*") if path.read_text() == host}

    def dropped(self):
        """Returns the processes that have dropped their cache since the last call."""
        paths = list(self.site.folder.glob("dropped-*"))
        for path in paths:
            path.unlink()
        return sorted(int(path.name.partition("-")[2]) for path in paths)

    def zhit(self, *words, code=0, layout="cluster.yaml"):
        """Runs a command on alpha, and returns its stdout and stderr."""
        errors = self.site.folder / "stderr"
        with errors.open("w") as file:
            output = self.site.run("zhit", "--host", "alpha", *(["--layout", layout] if layout else []), *words, code=None, stderr=file)
        assert self.site.processes[-1].returncode == code, output + errors.read_text()
        return output, errors.read_text()

    def broadcast(self, *words, **more):
        return self.zhit("broadcast", "--pool", "maps", *words, **more)

    def call(self, *words, **more):
        return self.zhit("client", "--pool", "maps", "--on", "alpha", "--wait", f"{PATIENCE}s", "--call", *words, **more)


@pytest.fixture
def cluster(site):
    return Cluster(site)
