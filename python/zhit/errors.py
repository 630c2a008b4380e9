"""Exceptions that callers can receive, besides those in `zhit.client`. Messages and stored pickles refer to this module by name."""

from __future__ import annotations

from zhit.client import Failed

BAD_SERVER = 70  # The code of a `Failed` that stands in for an exception which the caller must not receive unchanged.


class ServerTraceback(Exception):
    """The `__cause__` of an exception that was raised in a server. Its message is the server's traceback."""


class Raised(Failed):
    """A method of a C server failed with a named error. `name` identifies it, such as "GlpkError". The Hit remains usable."""

    def __init__(self, name: str, message: str) -> None:
        super().__init__(BAD_SERVER, f"{name}: {message}")
        self.name, self.message = self.args = name, message
