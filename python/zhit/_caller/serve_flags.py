"""Validates the arguments of a pool that starts its own servers, and converts them to `zhit serve` flags."""

from __future__ import annotations

import math
import os
import re
from collections.abc import Iterable
from typing import Any

from zhit._caller import cores
from zhit.client import Duration, _milliseconds

NO_LIMIT = "365days"  # Stands in for math.inf. This is the longest duration that zhit accepts.

# Must match the zhit binary's units; tests/python/test_arguments.py compares the two.
_SIZES = {
    "ns nsec nanos": 1e-9,
    "us µs usec": 1e-6,
    "ms msec millis": 1e-3,
    "s sec secs second seconds": 1,
    "m min mins minute minutes": 60,
    "h hr hrs hour hours": 3600,
    "d day days": 86_400,
    "w wk wks week weeks": 604_800,
    "month months": 2_630_016,
    "y yr yrs year years": 31_557_600,
}
_UNITS = {unit: size for units, size in _SIZES.items() for unit in units.split()}


def limit(duration: Duration | None) -> Duration | None:
    """Converts a `wait` or `timeout` to a value that `Hit` accepts."""
    return NO_LIMIT if duration == math.inf else duration


def seconds(name: str, duration: Duration) -> float:
    if not isinstance(duration, str):
        return math.inf if duration == math.inf else _milliseconds(name, duration) / 1000
    parts = re.findall(r"([\d.]+) ?([^\d ]+)", duration)
    sizes = [_size_of(unit) for _, unit in parts]
    if not all(sizes) or not re.fullmatch(r"0|(\d+\.?\d* ?[a-zA-Zµ]+ ?)+", duration):
        raise ValueError(f"cannot use {name}={duration!r}: write a number of seconds, a timedelta, or text like '250ms', '5s' or '2m'")
    return sum(float(number) * size for (number, _), size in zip(parts, sizes))


def _size_of(unit: str) -> float:
    """Returns the unit's length in seconds, or 0 if it is invalid. "M" is rejected because it could mean minutes or months."""
    return 0 if unit == "M" else _UNITS.get(unit.lower(), 0)


def sizes(processes: cores.Size | None, slots: cores.Size | None, minimum: int | None) -> tuple[int | None, int | None, int | None]:
    """Resolves "auto" by the rules of `zhit serve`, under which no error depends on the host's cores."""
    is_auto = cores.is_auto(processes) or cores.is_auto(slots)
    if is_auto and processes is not None and slots is not None:
        raise ValueError(
            f"cannot use processes={processes!r} with slots={slots!r}: 'auto' sets the size of the whole pool; "
            f"leave out {'slots' if cores.is_auto(processes) else 'processes'}"
        )
    processes, slots = (None if given is None else pool_size(name, given) for name, given in (("processes", processes), ("slots", slots)))
    return processes, slots, min(minimum, processes or 1) if is_auto and type(minimum) is int else minimum


def check_kill_after(processes: cores.Size | None, slots: cores.Size | None) -> None:
    """Call this before "auto" is resolved, so that the error doesn't depend on the host's cores."""
    if slots not in (None, processes or 1):
        raise ValueError(
            f"cannot use kill_after with slots={slots!r}: zhit kills only a server that has one slot; "
            f"write processes={slots!r} instead, or leave out kill_after"
        )


def pool_size(name: str, given: cores.Size) -> int:
    """Validates a number of servers or slots."""
    if cores.is_auto(given):
        return cores.available()
    return count(name, given, "'auto' or a whole number") if isinstance(given, str) else count(name, given)


def flags(
    processes: int | None, slots: int | None, max_hits: int | None, max_memory: int | str | None, stop_first: bool, **times: Duration | None
) -> list[str]:
    processes = 1 if processes is None else processes
    found = ["--stop-first"] if stop_first else []
    for name, number in (("processes", processes), ("slots", slots), ("max_hits", max_hits)):
        if number is not None:
            found.append(f"--{name.replace('_', '-')}={count(name, number)}")
    if slots is not None and slots < processes:
        raise ValueError(f"cannot use slots={slots} with processes={processes}: each process needs a slot; leave out slots")
    if slots is not None and slots > processes and max_hits == 1:
        raise ValueError(f"cannot use slots={slots} with max_hits=1: Hits would share a process; write processes={slots} instead")
    for name, duration in times.items():
        if duration is not None:
            is_endless = seconds(name, duration) == math.inf
            text = duration if isinstance(duration, str) else NO_LIMIT if is_endless else f"{_milliseconds(name, duration)}ms"
            found.append(f"--{name.replace('_', '-')}={text}")
    return found + size_flags("max_memory", max_memory)


def shrink_flags(min_processes: int | None, shrink_after: Duration | None, processes: int, start_seconds: float) -> list[str]:
    if min_processes is None:
        if shrink_after is not None:
            raise ValueError("cannot use shrink_after without min_processes: add min_processes=0, or the number of servers that stay")
        return []
    problem = f"cannot use min_processes={min_processes!r}: write a whole number from 0 to {processes}, the largest number of servers"
    if not isinstance(min_processes, int) or isinstance(min_processes, bool):
        raise TypeError(problem)
    if not 0 <= min_processes <= processes:
        raise ValueError(problem)
    found = [f"--min-processes={min_processes}"]
    if shrink_after is not None:
        if not (after := seconds("shrink_after", shrink_after)):
            raise ValueError(f"cannot use shrink_after={shrink_after!r}: write a time above 0; max_hits=1 replaces a server after each Hit")
        found.append(_time_flag("shrink-after", after))
    return found if min_processes else [*found, _time_flag("start-wait", start_seconds)]


def _time_flag(name: str, time: float) -> str:
    return f"--{name}={math.ceil(min(time, seconds(name, NO_LIMIT)) * 1000)}ms"


def size_flags(name: str, size: int | str | None) -> list[str]:
    if isinstance(size, str):
        if not re.fullmatch(r"\d[\d.]* ?[a-zA-Z]{0,3}", size):
            raise ValueError(f"cannot use {name}={size!r}: write a number of bytes, or text like '500MiB'")
    elif size is not None:
        count(name, size, "a whole number of bytes")
    return [] if size is None else [f"--{name.replace('_', '-')}={size}"]


def journals(access_log: object, record_failed: object, record_raised: object, output_in_errors: object) -> dict[str, str]:
    """Returns the flags for these arguments, keyed by argument name."""
    found = {}
    for name, path in ("access_log", access_log), ("record_failed", record_failed):
        if path is None:
            continue
        if not isinstance(path, (str, os.PathLike)) or not path:
            raise (ValueError if path == "" else TypeError)(f"cannot use {name}={path!r:.100}: write a path, or None")
        is_output = (name, path) == ("access_log", "-")
        found[name] = f"--{name.replace('_', '-')}={path if is_output else os.path.abspath(os.path.expanduser(path))}"
    if type(record_raised) is not bool:
        raise TypeError(f"cannot use record_raised={record_raised!r:.100}: write True or False; record_failed names the directory")
    if record_raised:
        if record_failed is None:
            raise ValueError('cannot use record_raised without a directory for the records: add record_failed="records"')
        found["record_raised"] = "--record-raised"
    if type(output_in_errors) is not bool:
        raise TypeError(f"cannot use output_in_errors={output_in_errors!r:.100}: write True or False")
    if output_in_errors:
        found["output_in_errors"] = "--output-in-errors"
    return found


def pool_name(pool: object) -> str | None:
    """Accepts the same names as `zhit serve --pool`, so that moving an application to production only takes adding `address`."""
    problem = f"cannot use pool={pool!r:.100}: write up to 64 letters, digits, '.', '_' and '-', and do not begin with '.' or '-'"
    if pool is not None and not isinstance(pool, str):
        raise TypeError(problem)
    if pool and not re.fullmatch(r"[A-Za-z0-9_][A-Za-z0-9._-]{0,63}", pool):
        raise ValueError(problem)
    return pool or None


def paths(watch: Any) -> list[str]:
    items = [watch] if isinstance(watch, (str, os.PathLike)) or not isinstance(watch, Iterable) else list(watch)
    if not all(isinstance(item, (str, os.PathLike)) for item in items):
        raise TypeError(f"cannot use watch={watch!r:.100}: write a list of paths")
    return sorted(os.path.abspath(os.path.expanduser(item)) for item in items)


def count(name: str, value: object, kind: str = "a whole number") -> int:
    problem = f"cannot use {name}={value!r}: write {kind} that is at least 1"
    if not isinstance(value, int) or isinstance(value, bool):
        raise TypeError(problem)
    if value < 1:
        raise ValueError(problem)
    return value
