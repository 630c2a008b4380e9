"""The result of `Pool.ask_all`. Stored pickles refer to this module by name."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Generic, TypeVar

T = TypeVar("T")


@dataclass
class Answers(Generic[T]):
    """The servers' answers to `Pool.ask_all`, by server name.

    A name such as "alpha/w1/4711" consists of the host, the worker and the process ID. If a whole worker fails or hangs, its name appears
    without a process ID."""

    results: dict[str, T] = field(default_factory=dict)
    failed: dict[str, BaseException] = field(default_factory=dict)  # The method's exception, or `Lost` if the process died.
    hung: list[str] = field(default_factory=list)  # Servers that didn't answer in time. They may still be running the method.
    # With `min_processes`, the number of sleeping servers, which weren't asked.
    # This is not a dataclass field, so that `asdict` and `astuple` return three values.
    asleep = 0

    def __repr__(self) -> str:
        asleep = f", asleep={self.asleep}" if self.asleep else ""
        return f"{type(self).__qualname__}(results={self.results!r}, failed={self.failed!r}, hung={self.hung!r}{asleep})"
