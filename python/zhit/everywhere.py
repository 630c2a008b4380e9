"""The result of `Pool.ask_all`. Stored pickles name this module."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Generic, TypeVar

T = TypeVar("T")


@dataclass
class Answers(Generic[T]):
    """What the servers have answered. A name such as "alpha/w1/4711" has the host, the worker and the process ID. If a whole worker
    fails or hangs, the name has no process ID."""

    results: dict[str, T] = field(default_factory=dict)
    failed: dict[str, BaseException] = field(default_factory=dict)  # The exception of the method, or `Lost` if the process has died.
    hung: list[str] = field(default_factory=list)  # These have not answered in time, and may still run the method.
    # With `min_processes`: so many servers did not run, and were not asked. It is not a field: `asdict` and `astuple` give three values.
    asleep = 0

    def __repr__(self) -> str:
        asleep = f", asleep={self.asleep}" if self.asleep else ""
        return f"{type(self).__qualname__}(results={self.results!r}, failed={self.failed!r}, hung={self.hung!r}{asleep})"
