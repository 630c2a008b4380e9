"""zhit.Pool passes the conformance tests for calls."""

from support import conformance

conformance("calls-client", "python-calls", "ndarray")
