"""Resolves the pool size "auto". The count must match the zhit binary's (src/layout/size.rs), but also work without the binary."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import Literal, Union

SLOTS_MAX = 1024  # The largest worker that zhit accepts.

Size = Union[int, Literal["auto"]]


def is_auto(size: object) -> bool:
    return isinstance(size, str) and size == "auto"


def available(root: Path = Path("/")) -> int:
    """Returns the number of cores that this process's affinity and cgroup quotas allow. A quota is rounded down, but not to 0."""
    counts = [SLOTS_MAX, len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1]
    with contextlib.suppress(OSError, ValueError):  # Only Linux has cgroups, and a container may hide them.
        for folder in _cgroups(root):
            counts += _quota(folder)
    return max(1, min(counts))


def _cgroups(root: Path) -> Iterator[Path]:
    """Yields the directories of this process's CPU cgroup and of its ancestors, whose quotas apply too."""
    rows = [line.split(":", 2) for line in _lines(root / "proc/self/cgroup")]
    groups = {controller: PurePosixPath(path) for _, controllers, path in rows for controller in controllers.split(",")}
    if "cpu" in groups:  # cgroup v1 takes precedence on a host that mounts both versions.
        group, mounts = groups["cpu"], _mounts_of_v1(root)
    else:
        group, mounts = groups.get("", PurePosixPath("/")), [("/", "/sys/fs/cgroup")]
    for top, mount in mounts:
        for each in (group, *group.parents):
            if each.is_relative_to(top):
                yield root / mount.lstrip("/") / each.relative_to(top)


def _mounts_of_v1(root: Path) -> list[tuple[str, str]]:
    """Returns the cgroup at the top of each mount, and the mount point. A container often mounts only its own cgroup."""
    rows = [line.split(" ") for line in _lines(root / "proc/self/mountinfo")]
    return [(row[3], row[4]) for row in rows if row[-3] == "cgroup" and "cpu" in row[-1].split(",")]


def _quota(folder: Path) -> list[int]:
    """Returns the cgroup's quota in whole cores, or nothing if it has none, which v2 writes as "max" and v1 as -1."""
    for names in ["cpu.max"], ["cpu.cfs_quota_us", "cpu.cfs_period_us"]:
        with contextlib.suppress(OSError, ValueError):
            quota, period = (int(word) for name in names for word in (folder / name).read_bytes().split())
            if quota > 0 and period > 0:
                return [quota // period]
    return []


def _lines(file: Path) -> list[str]:
    return list(map(os.fsdecode, file.read_bytes().splitlines()))
