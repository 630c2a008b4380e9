"""Chooses how a `Pool` or an `Executor` runs its own servers: with the program, or as children."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Any

from zhit import _warning
from zhit._children import place as children
from zhit._children.group import Limits
from zhit._keeper.life import GRACE_SECONDS, START_SECONDS
from zhit._keeper.protocol import Rights
from zhit._load import nesting
from zhit._load.origins import Origin
from zhit._page import serve_flags
from zhit.client import Duration

if TYPE_CHECKING or sys.platform == "linux":  # A fork during a later import would leave its lock to the child.
    from zhit._launch.launcher import Launcher
    from zhit._launch.plan import Planner

_NEEDS_PROGRAM = (
    "cannot use {} without the program zhit, which enforces it: "
    f"use Linux and its wheel, and do not set {children.VARIABLE}=1; or leave out the argument"
)


def own(
    origin: Origin,
    setup_args: tuple[Any, ...],
    journals: dict[str, str],
    processes: int | None,
    max_hits: int | None,
    max_memory: int | str | None,
    pool: str | None,
    slots: int | None = None,
    stop_first: bool = False,
    watch: object = (),
    isolated: bool | None = None,
    start_seconds: float = START_SECONDS,
    kill_memory: int | str | None = None,
    rights: Rights | None = None,
    **times: Duration | None,
) -> tuple[Launcher | children.Children, int]:
    """Checks these arguments of `Pool`. Returns the place, and how many jobs it runs at a time."""
    flags = serve_flags.flags(processes, slots, max_hits, max_memory, stop_first, **times)
    flags += serve_flags.size_flags("kill_memory", kill_memory)
    pool, paths, processes = serve_flags.pool_name(pool), serve_flags.paths(watch), processes or 1
    seconds = {key: serve_flags.seconds(key, value) for key, value in times.items() if value is not None}
    _warning.check_variable()
    _warning.raise_pending()
    if children.is_chosen():
        if (kill_memory is not None or rights) and not nesting.forbids(origin.name):  # A server only imports this pool.
            raise ValueError(_NEEDS_PROGRAM.format("sandbox" if rights else "kill_memory"))
        given = {"slots": (slots or 1) > processes, "max_memory": max_memory, "watch": paths, "pool": pool, "isolated": isolated is False}
        limits = Limits(processes, max_hits, start_seconds, **seconds)
        return children.Children(origin, setup_args, limits, [key for key, value in {**given, **journals}.items() if value]), processes
    planner = Planner(origin, [*flags, *journals.values()], paths, isolated, setup_args, pool, rights)
    planner.grace_seconds = seconds.get("grace", GRACE_SECONDS)
    return Launcher(planner, start_seconds), slots or processes
