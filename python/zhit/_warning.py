"""The package's warnings, and ZHIT_WARNINGS, which controls them. The keeper imports this file, so it uses only the standard library.

`warn` never raises, because it also runs on background threads, in callbacks and at exit. With the `error` rule, it just records the
warning as an error. `raise_pending` raises it later at a safe point, and `fail_exit` fails the program even if nobody saw the exception."""

from __future__ import annotations

import contextlib
import os
import re
import sys

VARIABLE = "ZHIT_WARNINGS"
REMEMBERED = 10_000  # How many texts `warn_once` remembers. Beyond that, a warning may be printed again.

pending: dict[str, str] = {}  # The errors that `raise_pending` has not raised yet, as texts by warning name.
_failed: set[str] = set()  # The names of all warnings that counted as errors in this process.
unfinished: dict[object, list[str]] = {}  # The errors about lost work that no `close` has raised yet, by pool.
_printed: dict[str, object] = {}


class Process:
    is_server = False  # A server's errors go to the caller instead of its exit code, where they would look like a crash.


class Rules:
    """The parsed value of ZHIT_WARNINGS."""

    def __init__(self, value: str) -> None:
        self.is_strict = False
        self.ignored: frozenset[str] = frozenset()
        self.invalid: list[str] = []
        for rule in filter(None, map(str.strip, value.split(","))):
            if rule == "error":
                self.is_strict = True
            elif match := re.fullmatch(r"ignore:([a-z0-9-]+)", rule):
                self.ignored |= {match[1]}
            else:
                self.invalid.append(rule)

    def is_error(self, name: str) -> bool:
        return self.is_strict and name not in self.ignored


def rules() -> Rules:
    """Reads the variable on every call, because a test may change it."""
    return Rules(os.environ.get(VARIABLE, ""))


def check_variable() -> None:
    if invalid := rules().invalid:
        raise ValueError(f"cannot use {invalid[0]!r:.100} in {VARIABLE}: write error, ignore:NAME, or several of these with commas")


def line_of(name: str, text: str) -> str:
    """Formats a warning. The name comes last, because programs match on "zhit: warning: TEXT"."""
    return "".join(char if char.isprintable() else ascii(char)[1:-1] for char in f"zhit: warning: {text} [{name}]") + "\n"


def warn(name: str, text: str) -> None:
    """Writes one line to this process's stderr. Every name must be listed in docs/python-warnings.md."""
    if name not in rules().ignored:
        note_if_error(name, text)
        _write(line_of(name, text))


def warn_once(name: str, text: str) -> None:
    """Like `warn`, but prints each text only once per process. Repeats still count as errors, so that every affected test fails."""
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
    """Raises the pending errors, so call it where the exception will reach the user's code. On a hot path, check `pending` first."""
    lines = []
    for name in list(pending):
        if (text := pending.pop(name, None)) is not None:  # Another thread may have popped it already.
            lines.append(line_of(name, text))
    if lines:
        raise RuntimeError(
            f"cannot continue after a warning: {VARIABLE} has error; remove the cause, or add ignore:NAME\n{''.join(lines)}".strip()
        )


def fail_exit() -> None:
    """Exits with code 1 if work was lost, or a warning counted as an error.

    Call this last: it uses `os._exit`, the only way left to change the exit code."""
    for texts in unfinished.copy().values():
        _write("".join(f"zhit: {text}\n" for text in texts))
    if not (_failed or unfinished) or Process.is_server:
        return
    if remedy := ",".join(f"ignore:{name}" for name in sorted(_failed)):
        _write(f"zhit: the exit code is 1, because {VARIABLE} has error; remove the cause of each warning, or add {remedy}\n")
    with contextlib.suppress(Exception):
        sys.stdout.flush()
    os._exit(1)


def forget_errors() -> None:
    pending.clear()
    _failed.clear()
    unfinished.clear()


def _write(line: str) -> None:
    """Ignores all errors, because a broken stderr must not fail the program."""
    with contextlib.suppress(Exception):
        if sys.stderr:
            sys.stderr.write(line)
            sys.stderr.flush()


if hasattr(os, "register_at_fork"):  # Windows has no fork.
    os.register_at_fork(after_in_child=forget_errors)
