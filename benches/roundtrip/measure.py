"""Measures `zhit ping --hops` and peers.c. All times are seconds."""

from __future__ import annotations

import json
from functools import partial
from pathlib import Path

import servers
from rounds import PATIENCE_SECONDS, SMALL_BYTES, Figures, Plan, Turns

CALLS = 3000
DIRECT, BROKER = "direct round trip", "round trip through a broker"
BASELINE = "libzmq"


def measure(plan: Plan) -> dict[str, Figures]:
    """Returns the time of a call for each route."""
    count, text = int(CALLS * plan.scale), "x" * SMALL_BYTES
    with servers.temporary() as site:
        peers = site.compile(Path(__file__).with_name("peers.c"), "-lzmq")
        echo, proxy, subscribed, port = (
            site.folder / "echo.sock",
            site.folder / "proxy.sock",
            site.folder / "subscribed",
            servers.free_port(),
        )
        site.start(peers, "zmq-echo", f"ipc://{echo}", at=echo)
        site.start(peers, "zmq-proxy", f"ipc://{proxy}", f"ipc://{echo}", at=proxy)
        site.start("nats-server", "--addr", servers.LOOPBACK, "--port", port, at=port)
        site.start(peers, "nats-echo", port, subscribed, at=subscribed)
        site.start(plan.program, "worker", "--slots", 1, "--builtin", "echo")
        site.output(plan.program, "ping", "--wait-ready", f"{PATIENCE_SECONDS}s")

        def zhit(hop: str) -> float:
            found = json.loads(site.output(plan.program, "ping", "--hops", "--count", count, "--request", text, "--format", "json"))
            return next(float(row["p50_us"]) for row in found["hops"] if row["hop"] == hop) / 1e6

        turns: Turns = {
            (DIRECT, "libzmq"): partial(site.median, peers, "zmq-call", f"ipc://{echo}", count, text),
            (DIRECT, "zhit"): partial(zhit, "direct"),
            (BROKER, "libzmq"): partial(site.median, peers, "zmq-call", f"ipc://{proxy}", count, text),
            (BROKER, "NATS"): partial(site.median, peers, "nats-call", port, count, text),
            (BROKER, "zhit"): partial(zhit, "handler"),
        }
        return plan.table(turns)
