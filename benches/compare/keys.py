#!/usr/bin/env python3
"""Measures the cost of encryption: the same calls between two hosts on loopback, with keys and with `insecure: true`, in turns.

    benches/compare/keys.py PATH/TO/zhit [ROUNDS]
"""

import contextlib
import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent))

from harness.build import RAW
from harness.processes import leave_at_sigterm, running, wait_for

CALLS, LINES, GIB, ONE_SHOTS = 5000, 1_000_000, 1, 100


class Cluster:
    """Two hosts: the clients run on alpha, and the workers on beta."""

    def __init__(self, program, room, port, has_keys):
        self.program, self.room, self.port = program, room, port
        room.mkdir()
        keys = {host: self.run(host, "keygen").stdout.decode().strip() for host in ("alpha", "beta")}
        hosts = {host: f"{{address: '127.0.0.1:{port + at}', direct_ports: {port + 10}-{port + 19}"
                       + (f", key: {key}}}" if has_keys else "}") for at, (host, key) in enumerate(keys.items())}
        head = "" if has_keys else "insecure: true\n"
        (room / "layout.yaml").write_text(f"cluster: c\n{head}hosts:\n" + "".join(f"  {host}: {text}\n" for host, text in hosts.items()))

    def env(self, host):
        return {**os.environ, "ZHIT_HOST": host, "ZHIT_RUNTIME_DIR": str(self.room / f"rt-{host}"), "ZHIT_LOG": "error",
                "XDG_CONFIG_HOME": str(self.room / host), "ZHIT_LAYOUT": str(self.room / "layout.yaml")}

    def run(self, host, *words, stdin=subprocess.DEVNULL):
        (self.room / f"rt-{host}").mkdir(exist_ok=True, mode=0o700)
        return subprocess.run([self.program, *words], env=self.env(host), stdin=stdin, capture_output=True, check=True)

    @contextlib.contextmanager
    def serving(self, pages):
        socket = self.room / "s"
        with contextlib.ExitStack() as stack:
            stack.enter_context(running(self.program, "worker", "--pool", "own", env=self.env("alpha")))
            for pool in ("echo", "sink"):
                stack.enter_context(running(self.program, "worker", "--pool", pool, "--slots", "2", "--builtin", pool, env=self.env("beta")))
            self.run("alpha", "client", "--pool", "echo", "--wait", "20s", "x")
            stack.enter_context(running(self.program, "listen", str(socket), "--pool", "echo", env=self.env("alpha")))
            wait_for(socket.exists, "the socket")
            self.pages = pages
            yield self

    def measure(self):
        calls = subprocess.run([self.pages, str(self.room / "s"), "call", str(CALLS)], capture_output=True, check=True, text=True)
        started_at = time.monotonic()
        lines = subprocess.Popen(["seq", str(LINES)], stdout=subprocess.PIPE)
        self.run("alpha", "client", "--pool", "echo", "--lines", stdin=lines.stdout)
        lines_took = time.monotonic() - started_at
        body = subprocess.Popen(["head", "-c", str(GIB << 30), "/dev/zero"], stdout=subprocess.PIPE)
        started_at = time.monotonic()
        self.run("alpha", "client", "--pool", "sink", stdin=body.stdout)
        body_took = time.monotonic() - started_at
        one_shots = []
        for _ in range(ONE_SHOTS):
            started_at = time.monotonic()
            self.run("alpha", "client", "--pool", "echo", "x")
            one_shots.append((time.monotonic() - started_at) * 1000)
        return {"a call, µs": statistics.median(map(float, calls.stdout.split())), "lines, /s": LINES / lines_took,
                "1 GiB, MB/s": (GIB << 30) / 1e6 / body_took, "zhit client, ms": statistics.median(one_shots)}


def main():
    leave_at_sigterm()
    program, rounds = str(Path(sys.argv[1]).resolve()), int(sys.argv[2]) if len(sys.argv) > 2 else 5
    with tempfile.TemporaryDirectory(prefix="zk-") as scratch:
        scratch = Path(scratch)
        pages = scratch / "pages"
        subprocess.run(["cc", "-O2", "-pthread", "-o", pages, RAW / "pages.c"], check=True)
        clusters = {"keys": Cluster(program, scratch / "k", 17420, True), "insecure": Cluster(program, scratch / "i", 17520, False)}
        with clusters["keys"].serving(pages), clusters["insecure"].serving(pages):
            all_rounds = [{name: cluster.measure() for name, cluster in clusters.items()} for _ in range(rounds)]
    print(f"{'':18}{'keys':>12}{'insecure':>12}{'ratio':>8}  min – max")
    for what in all_rounds[0]["keys"]:
        keys, plain = ([one[name][what] for one in all_rounds] for name in ("keys", "insecure"))
        ratios = sorted(a / b for a, b in zip(keys, plain))
        print(f"{what:18}{statistics.median(keys):12,.1f}{statistics.median(plain):12,.1f}{statistics.median(ratios):8.2f}"
              f"  {ratios[0]:.2f} – {ratios[-1]:.2f}")


main()
