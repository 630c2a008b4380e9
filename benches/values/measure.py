"""Compares an echo from .NET with the same bytes on a plain Unix socket. All times are seconds."""

from __future__ import annotations

from functools import partial

import servers
from rounds import TINY, Figures, Plan, Sizes, Turns
from rpc.build import ROOT

from values import clients

SOCKET = "plain socket"
CONTAINERS = {"byte[]": 1, "ushort[]": 2, "List<double>": 8}  # With the bytes of an item.


def title(container: str, sizes: Sizes) -> str:
    return f"echo of {sizes.large_bytes / 1e6:g} MB as `{container}`, from .NET"


def measure(plan: Plan) -> dict[str, Figures]:
    def turn(container: str, direction: str) -> float:
        client.prepare(container, direction, plan.sizes.large_bytes // CONTAINERS[container])
        cost = client.call()
        assert cost, f"{container} was refused"
        return cost.seconds

    server = clients.server(is_optimized=plan.sizes is not TINY)
    with servers.temporary() as site:
        address, plain = site.folder / "values.sock", site.folder / "plain.sock"
        site.start(plan.program, "serve", "--listen", address, "--", server, at=address)
        site.start(server, plain, at=plain)
        client = clients.Client(site, *clients.command(clients.DOTNET, ROOT, address), plain)
        turns: Turns = {}
        for container in CONTAINERS:
            turns[title(container, plan.sizes), "zhit"] = partial(turn, container, "echo")
            turns[title(container, plan.sizes), SOCKET] = partial(turn, "byte[]", "socket")
        for warm_up in turns.values():
            warm_up()
        return plan.table(turns)
