"""The exceptions that a page gets besides those of `zhit.client`. Messages and stored pickles name this module."""

from __future__ import annotations

from zhit.client import Failed

BAD_SERVER = 70  # The code of `Failed` for an exception that the page must not get as it is.


class ServerTraceback(Exception):
    """The `__cause__` of an exception from a server. Its text is the traceback there."""


class Raised(Failed):
    """A method of a C server has failed with this `name`, such as "GlpkError". The page goes on."""

    def __init__(self, name: str, message: str) -> None:
        super().__init__(BAD_SERVER, f"{name}: {message}")
        self.name, self.message = self.args = name, message
