"""The client for Node passes the conformance tests for calls."""

# needs: node

from support import conformance

conformance("calls-client", "node-calls", "ndarray", "list", "stream", "pieces")
