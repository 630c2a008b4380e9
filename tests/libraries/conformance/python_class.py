"""Python's server of a class passes the conformance tests for calls."""

from support import conformance

conformance("calls-server", "python-class")
