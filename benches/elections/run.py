#!/usr/bin/env python3
"""Measures how soon a host has its next broker, and checks that no working broker is killed.

    benches/elections/run.py [crash] [hung] [many] [storm] [--rounds N] [--workers N] [--elections N]
                             [--minutes M] [--zhit PATH]

crash   kills the broker, and measures the time until a client gets a reply. Three cases take turns: a normal host, a host with the state
        files of a thousand dead workers, and a host where a worker with 500 leased slots has died
hung    stops the broker (SIGSTOP) instead, so that the workers must vote and replace it
many    kills the broker many times, and checks that each time exactly one follows, with a higher term and all workers
storm   stops and continues workers at random, in the second half beside four busy processes for each processor; no broker may be killed

All times are in milliseconds, and include the start and end of a client. Everything runs on this host in a temporary directory.
"""

import argparse
import contextlib
import json
import os
import random
import signal
import statistics
import struct
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent
sys.path.append(str(ROOT / "libraries/python"))

from zhit import Hit

LIMIT_SECONDS = 60
STALE_FILES, BUSY_SLOTS = 1000, 500


class Host:
    """Workers that elect their broker."""

    def __init__(self, zhit, base, workers):
        self.zhit, self.base = zhit, Path(base)
        self.env = dict(os.environ, ZHIT_RUNTIME_DIR=str(base), ZHIT_HOST="alpha", ZHIT_LOG="warn")
        self.dir = self.base / "default" / "alpha"
        self.workers = [
            subprocess.Popen([zhit, "worker", "--builtin", "echo"], env=self.env, stdin=subprocess.DEVNULL,
                             stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            for _ in range(workers)
        ]
        self.wait_for(lambda: self.count_workers() == workers, "all workers")

    def state(self):
        """Returns the broker's pid and term. The pid is 0 if it does not serve. These are words 5, 9 and 13 of its state file."""
        with contextlib.suppress(OSError):
            words = struct.unpack_from("=14Q", (self.dir / "broker.state").read_bytes())
            return (words[5], words[9]) if words[13] else (0, words[9])
        return 0, 0

    def broker(self):
        return self.state()[0]

    def count_workers(self):
        ping = subprocess.run([self.zhit, "ping", "--format", "json", "--wait", "1s"], env=self.env,
                              capture_output=True, text=True)
        for line in ping.stdout.splitlines():
            probe = json.loads(line)
            if probe["kind"] == "probe" and probe["answered"]:
                return probe["workers_total"]
        return 0

    def serves(self):
        client = subprocess.run([self.zhit, "client", "--wait", "30s", "x"], env=self.env, stdin=subprocess.DEVNULL,
                               capture_output=True, text=True)
        return client.returncode == 0 and client.stdout == "x\n"

    def brokers(self):
        """Returns the pids of all brokers of this host, also of stopped ones."""
        variable = f"ZHIT_RUNTIME_DIR={self.base}".encode()
        found = []
        for entry in Path("/proc").iterdir():
            with contextlib.suppress(OSError):
                if entry.name.isdigit() and b"--elected" in (entry / "cmdline").read_bytes().split(b"\0"):
                    if variable in (entry / "environ").read_bytes().split(b"\0"):
                        found.append(int(entry.name))
        return found

    @staticmethod
    def wait_for(holds, what):
        ends_at = time.monotonic() + LIMIT_SECONDS
        while not holds():
            if time.monotonic() > ends_at:
                sys.exit(f"error: no result within {LIMIT_SECONDS} s while waiting for {what}")
            time.sleep(0.002)

    def end(self):
        for worker in self.workers:
            worker.send_signal(signal.SIGCONT)
            worker.terminate()
        for worker in self.workers:
            worker.wait(LIMIT_SECONDS)
        for pid in self.brokers():
            os.kill(pid, signal.SIGTERM)
        # The broker removes its files when it ends. Only then may the caller remove the directory.
        self.wait_for(lambda: not self.brokers(), "the end of the broker")


def print_times(name, spans):
    spans = sorted(span * 1000 for span in spans)
    tenth = spans[len(spans) // 10], spans[-1 - len(spans) // 10]
    print(f"{name:52} median {statistics.median(spans):8.1f} ms   p10 {tenth[0]:8.1f}   p90 {tenth[1]:8.1f}   of {len(spans)}",
          flush=True)


@contextlib.contextmanager
def normal_host(_):
    yield


@contextlib.contextmanager
def stale_files(host):
    """Creates the state files that a thousand crashed workers leave."""
    members = host.dir / "members"
    living = next(path for path in members.iterdir() if path.is_file()).read_bytes()
    for number in range(STALE_FILES):
        (members / f"w{100 + number}.{number + 1:016x}").write_bytes(living)
    yield


@contextlib.contextmanager
def dead_worker(host):
    """Kills a worker while all its slots are leased, so that its state file names many Hits."""
    listener = host.base / "busy.sock"
    quiet = {"env": host.env, "stdin": subprocess.DEVNULL, "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    worker = subprocess.Popen([host.zhit, "worker", "--pool", "busy", "--builtin", "echo", "--slots", str(BUSY_SLOTS)], **quiet)
    client = subprocess.Popen([host.zhit, "listen", str(listener), "--pool", "busy"], **quiet)
    host.wait_for(listener.exists, "the listener")
    with contextlib.ExitStack() as stack:
        hits = [stack.enter_context(Hit(str(listener))) for _ in range(BUSY_SLOTS)]
        for hit in hits:
            hit.ask(b"x")
        worker.kill()
        worker.wait()
        for hit in hits:
            # Reads to the end: each client learns that its Hit is lost.
            hit.stream.read()
    client.terminate()
    client.wait()
    listener.unlink(missing_ok=True)
    yield


BESIDE = {"": normal_host, f", {STALE_FILES} stale files": stale_files, f", {BUSY_SLOTS} slots died busy": dead_worker}


def measure_replacement(host, how, rounds, name):
    spans = {beside: [] for beside in BESIDE}
    for _ in range(rounds):
        for beside, prepare in BESIDE.items():
            with prepare(host):
                host.wait_for(lambda: host.count_workers() == len(host.workers), "all workers at the broker")
                # Each worker watches the broker in its own intervals. Wait until all have had an answer from it.
                time.sleep(1.2)
                broker = host.broker()
                started_at = time.monotonic()
                os.kill(broker, how)
                if how == signal.SIGSTOP:
                    host.wait_for(lambda: host.broker() not in (0, broker), "the next broker")
                if not host.serves():
                    sys.exit("error: no answer after the broker was replaced")
                spans[beside].append(time.monotonic() - started_at)
    for beside, spans in spans.items():
        print_times(name + beside, spans)


def replace_many_times(host, elections):
    started_at, terms = time.monotonic(), []
    for number in range(elections):
        before = host.state()
        os.kill(before[0], signal.SIGKILL)
        host.wait_for(lambda: host.broker() not in (0, before[0]), f"broker {number + 2}")
        pid, term = host.state()
        if term <= before[1]:
            sys.exit(f"error: term {term} follows {before[1]}")
        host.wait_for(lambda: host.brokers() == [pid], "exactly one broker")
        terms.append(term)
    if len(set(terms)) != elections:
        sys.exit("error: two brokers of one term")
    took = time.monotonic() - started_at
    print(f"{elections} elections among {len(host.workers)} workers: one broker each, terms grow; {took:.0f} s", flush=True)


def storm(host, minutes, seed):
    rng = random.Random(seed)
    broker, busy, stopped = host.broker(), [], {}
    started_at, stops = time.monotonic(), 0
    while time.monotonic() - started_at < minutes * 60:
        now = time.monotonic()
        if now - started_at > minutes * 30 and not busy:
            print(f"half time: {stops} stops, broker {host.broker()}; now with {4 * os.cpu_count()} busy processes", flush=True)
            busy = [subprocess.Popen(["sh", "-c", "while :; do :; done"]) for _ in range(4 * os.cpu_count())]
        for worker, continues_at in list(stopped.items()):
            if now >= continues_at:
                worker.send_signal(signal.SIGCONT)
                del stopped[worker]
        worker = rng.choice(host.workers)
        if worker not in stopped:
            worker.send_signal(signal.SIGSTOP)
            stopped[worker] = now + rng.choice([0.05, 0.5, 2.0, 5.0, 12.0]) * rng.random()
            stops += 1
        time.sleep(0.2 * rng.random())
    for process in busy:
        process.kill()
    for worker in stopped:
        worker.send_signal(signal.SIGCONT)
    verdict = "the broker was not killed" if host.broker() == broker else f"BROKER {broker} WAS REPLACED BY {host.broker()}"
    if not host.serves():
        verdict += ", and the host does not serve"
    print(f"{minutes:g} minutes, {stops} stops of workers, seed {seed}: {verdict}", flush=True)
    return host.broker() == broker


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", nargs="*", metavar="crash|hung|many|storm", help="default: all except storm")
    parser.add_argument("--rounds", type=int, default=20)
    parser.add_argument("--workers", type=int, default=8)
    parser.add_argument("--elections", type=int, default=1000)
    parser.add_argument("--minutes", type=float, default=10)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--zhit", default=str(ROOT / "target/release/zhit"), help="built by cargo build --release")
    args = parser.parse_args()
    wanted = args.what or ["crash", "hung", "many"]
    unknown = set(wanted) - {"crash", "hung", "many", "storm"}
    if unknown:
        parser.error(f"unknown name {', '.join(sorted(unknown))}; choose from crash, hung, many and storm")
    good = True
    with tempfile.TemporaryDirectory(prefix="zhit-elections-") as base:
        host = Host(args.zhit, base, args.workers)
        print(f"{os.cpu_count()} processors, load {os.getloadavg()[0]:.1f}, {args.workers} workers", flush=True)
        try:
            if "crash" in wanted:
                measure_replacement(host, signal.SIGKILL, args.rounds, "crashed broker to the next answer")
            if "hung" in wanted:
                measure_replacement(host, signal.SIGSTOP, min(args.rounds, 10), "stopped broker to the next answer")
            if "many" in wanted:
                replace_many_times(host, args.elections)
            if "storm" in wanted:
                good = storm(host, args.minutes, args.seed)
        finally:
            host.end()
    return 0 if good else 1


if __name__ == "__main__":
    sys.exit(main())
