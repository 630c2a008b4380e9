"""The package's warnings, and the variable that rules them. The keeper imports this file, too, so it uses only the standard library.

`warn` never raises, because it also runs on background threads, in callbacks and at the exit. With `error`, it only notes the warning.
`raise_pending` then raises at a safe point, and `fail_exit` fails the program even if nobody has seen that exception."""

from __future__ import annotations

import contextlib
import os
import re
import sys
from typing import NamedTuple

VARIABLE = "ZHIT_WARNINGS"
REMEMBERED = 10_000  # Beyond so many texts, a warning may appear again.

_IGNORE = re.compile(r"ignore:([a-z0-9-]+)")

pending: dict[str, str] = {}  # By their names, the texts of the errors that `raise_pending` has not raised yet.
_failed: set[str] = set()  # The names of all errors of this process.
_printed: dict[str, object] = {}


class Process:
    is_server = False  # The page gets the errors of a server, whose exit code would look like a crash.


class Rules(NamedTuple):
    """A value of the variable."""

    is_strict: bool
    ignored: frozenset[str]
    invalid: list[str]

    @classmethod
    def parse(cls, value: str) -> Rules:
        is_strict, ignored, invalid = False, set(), []
        for rule in map(str.strip, value.split(",")):
            if rule == "error":
                is_strict = True
            elif match := _IGNORE.fullmatch(rule):
                ignored.add(match[1])
            elif rule:
                invalid.append(rule)
        return cls(is_strict, frozenset(ignored), invalid)

    def is_error(self, name: str) -> bool:
        return self.is_strict and name not in self.ignored


def rules() -> Rules:
    """Reads the variable each time, because a test may change it."""
    return Rules.parse(os.environ.get(VARIABLE, ""))


def check_variable() -> None:
    if invalid := rules().invalid:
        raise ValueError(f"cannot use {invalid[0]!r:.100} in {VARIABLE}: write error, ignore:NAME, or several of these with commas")


def line_of(name: str, text: str) -> str:
    """Programs look for "zhit: warning: TEXT", so the name comes last."""
    return "".join(char if char.isprintable() else ascii(char)[1:-1] for char in f"zhit: warning: {text} [{name}]") + "\n"


def warn(name: str, text: str) -> None:
    """Writes one line to the stderr of this process. Each name needs a row in docs/python-warnings.md."""
    if name not in rules().ignored:
        note_if_error(name, text)
        _write(line_of(name, text))


def warn_once(name: str, text: str) -> None:
    """Skips a text that this process has printed, also on another thread. It is an error each time, so that each test fails."""
    if name in rules().ignored:
        return
    note_if_error(name, text)
    if len(_printed) > REMEMBERED:
        _printed.clear()
    if _printed.setdefault(text, mark := object()) is mark:
        _write(line_of(name, text))


def note_if_error(name: str, text: str) -> None:
    if rules().is_error(name):
        _failed.add(name)
        pending.setdefault(name, text)


def raise_pending() -> None:
    """Call this where the user's code gets the exception. A hot path first tests `pending`."""
    lines = []
    for name in list(pending):
        if (text := pending.pop(name, None)) is not None:  # Another thread may have taken it.
            lines.append(line_of(name, text))
    if lines:
        raise RuntimeError(
            f"cannot continue after a warning: {VARIABLE} has error; remove the cause, or add ignore:NAME\n{''.join(lines)}".strip()
        )


def fail_exit() -> None:
    """Call this last. Only `os._exit` can still change the exit code."""
    if not _failed or Process.is_server:
        return
    remedy = ",".join(f"ignore:{name}" for name in sorted(_failed))
    _write(f"zhit: the exit code is 1, because {VARIABLE} has error; remove the cause of each warning, or add {remedy}\n")
    with contextlib.suppress(Exception):
        sys.stdout.flush()
    os._exit(1)


def forget_errors() -> None:
    pending.clear()
    _failed.clear()


def _write(line: str) -> None:
    """A broken stderr must not fail the program."""
    with contextlib.suppress(Exception):
        if sys.stderr:
            sys.stderr.write(line)
            sys.stderr.flush()


if hasattr(os, "register_at_fork"):  # Windows has no fork.
    os.register_at_fork(after_in_child=forget_errors)
