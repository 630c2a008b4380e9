#!/usr/bin/env python3
"""Sends a large body between two hosts over a slow link, as a request and as a reply, by each route. Then interrupts a client.

Each host is a network namespace, and tc limits the link. So this needs root and iproute2. It takes five minutes.

Each cell has the time as a multiple of the link's ideal, and the TCP payload as a multiple of the body. The headers of TCP alone add 5 % to
the time. The last row is the time from Ctrl-C until the handler gets its signal.
"""

from __future__ import annotations

import argparse
import contextlib
import itertools
import os
import re
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

BODY_BYTES = 12_000_000
ROUTES = ("auto", "broker", "direct")
HEADER_BYTES = 66  # Ethernet, IPv4, and TCP with timestamps.
ALONE_ABOVE = 1000  # KB/s. Faster links need the processors, so they run one after the other.
INTERRUPTED_RATE = 200
LIMIT_SECONDS = 900
LAYOUT = """cluster: links
insecure: true
hosts:
  far: {address: "10.9.0.1:7420", direct_ports: 7430-7440}
  near: 10.9.0.2:7420
"""
NUMBERS = itertools.count()


def run(*words: object) -> str:
    return subprocess.run([str(word) for word in words], stdout=subprocess.PIPE, text=True, check=True).stdout


@dataclass
class Cluster:
    """Two hosts: the client runs on `near`, and the worker on `far`."""

    zhit: Path
    folder: Path
    name: str
    stack: contextlib.ExitStack

    def start(self, host: str, *words: str, stdin: Path = Path(os.devnull)) -> subprocess.Popen[bytes]:
        """Starts zhit on a host. Its output goes to the file with the name of the command."""
        env = {"ZHIT_LAYOUT": f"{self.folder}/layout.yaml", "ZHIT_HOST": host, "ZHIT_RUNTIME_DIR": f"{self.folder}/{host}"}
        command = ["ip", "netns", "exec", self.name + host, str(self.zhit), *words]
        with stdin.open("rb") as source, (self.folder / words[0]).open("wb") as output:
            child = subprocess.Popen(command, env={**os.environ, **env, "ZHIT_LOG": "error"}, cwd=self.folder, stdin=source, stdout=output)
        self.stack.callback(child.wait)
        self.stack.callback(child.terminate)
        return child

    def sent(self, host: str) -> int:
        """Returns the bytes of TCP payload that this host has sent."""
        found = re.search(r"Sent (\d+) bytes (\d+) pkt", run("tc", "-s", "-n", self.name + host, "qdisc", "show", "dev", "eth0"))
        if not found:
            raise RuntimeError("cannot read the counters of tc")
        return int(found[1]) - HEADER_BYTES * int(found[2])


@contextlib.contextmanager
def cluster(zhit: Path, rate: int, script: str) -> Iterator[Cluster]:
    """Connects two hosts by a link of `rate` KB/s, with a buffer for two seconds. The worker runs this script for each request."""
    with contextlib.ExitStack() as stack:
        hosts = Cluster(zhit, Path(stack.enter_context(tempfile.TemporaryDirectory())), f"zhit{os.getpid()}-{next(NUMBERS)}", stack)
        (hosts.folder / "layout.yaml").write_text(LAYOUT)
        (hosts.folder / "body").write_bytes(os.urandom(BODY_BYTES))
        far, near = spaces = hosts.name + "far", hosts.name + "near"
        for space in spaces:
            run("ip", "netns", "add", space)
            stack.callback(run, "ip", "netns", "delete", space)
        run("ip", "link", "add", "name", "eth0", "netns", far, "type", "veth", "peer", "name", "eth0", "netns", near)
        for number, space in enumerate(spaces, 1):
            run("ip", "-n", space, "address", "add", f"10.9.0.{number}/24", "dev", "eth0")
            for device in ("lo", "eth0"):
                run("ip", "-n", space, "link", "set", device, "up")
            limits = f"rate {rate * 8}kbit burst {max(4000, rate * 5)} latency 2s"
            run("tc", "-n", space, "qdisc", "add", "dev", "eth0", "root", "tbf", *limits.split())
        for host in ("far", "near"):
            hosts.start(host, "broker")
        hosts.start("far", "ping", "--wait", "20s").wait()
        hosts.start("far", "worker", "--", "sh", "-c", f'if [ "$(head -c 1)" = "?" ]; then echo; else {script}; fi')
        (hosts.folder / "byte").write_text("?")
        if hosts.start("near", "client", "--wait", "20s", stdin=hosts.folder / "byte").wait():
            raise RuntimeError("cannot reach the worker")
        yield hosts


def transfer(zhit: Path, rate: int, route: str, is_reply: bool) -> str:
    """Returns the time as a multiple of the link's ideal, and the payload as a multiple of the body."""
    with cluster(zhit, rate, "cat body" if is_reply else "cat > received") as hosts:
        body, sender = (hosts.folder / "body").read_bytes(), "far" if is_reply else "near"
        (hosts.folder / "request").write_bytes(b"!" if is_reply else b"!" + body)
        before, began_at = hosts.sent(sender), time.monotonic()
        code = hosts.start("near", "client", "--route", route, stdin=hosts.folder / "request").wait(LIMIT_SECONDS)
        took = time.monotonic() - began_at
        if code or (hosts.folder / ("client" if is_reply else "received")).read_bytes() != body:
            return f"failed, exit {code}"
        return f"{took * rate * 1000 / BODY_BYTES:.2f} / {(hosts.sent(sender) - before) / BODY_BYTES:.3f}"


def interrupt(zhit: Path, route: str) -> str:
    """Returns the time from SIGINT in the middle of a request until the handler gets its signal."""
    script = "exec 3<&0; trap 'touch ended; exit' TERM; cat <&3 > received & wait"
    with cluster(zhit, INTERRUPTED_RATE, script) as hosts:
        (hosts.folder / "request").write_bytes(b"!" * BODY_BYTES)
        client = hosts.start("near", "client", "--route", route, stdin=hosts.folder / "request")
        while hosts.sent("near") < BODY_BYTES / 2 and client.poll() is None:
            time.sleep(0.5)
        client.send_signal(signal.SIGINT)
        began_at = time.monotonic()
        while not (hosts.folder / "ended").exists() and time.monotonic() < began_at + LIMIT_SECONDS:
            time.sleep(0.01)
        return f"{time.monotonic() - began_at:.2f} s"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("zhit", type=Path, help="the program")
    parser.add_argument("rates", type=int, nargs="*", default=[64, 200, 1000, 10_000], metavar="KB/S")
    args = parser.parse_args()
    zhit = args.zhit.resolve()
    cases = list(itertools.product(args.rates, (False, True)))
    results = {
        (rate, is_reply): [transfer(zhit, rate, route, is_reply) for route in ROUTES] for rate, is_reply in cases if rate > ALONE_ABOVE
    }
    with ThreadPoolExecutor(len(ROUTES) * (len(cases) + 1)) as pool:
        slow = {case: [pool.submit(transfer, zhit, case[0], route, case[1]) for route in ROUTES] for case in cases if case not in results}
        interrupts = list(pool.map(lambda route: interrupt(zhit, route), ROUTES))
    results.update({case: [job.result() for job in jobs] for case, jobs in slow.items()})
    print("| link | | " + " | ".join(f"`--route {route}`" for route in ROUTES) + " |\n" + "|---" * (len(ROUTES) + 2) + "|")
    for rate, is_reply in cases:
        print(f"| {rate:,} KB/s | {'reply' if is_reply else 'request'} | " + " | ".join(results[rate, is_reply]) + " |")
    print(f"| {INTERRUPTED_RATE} KB/s | Ctrl-C | " + " | ".join(interrupts) + " |")


if __name__ == "__main__":
    main()
