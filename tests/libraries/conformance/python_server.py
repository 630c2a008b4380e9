"""The server for Python passes the conformance tests."""

# needs: python3

from support import conformance

conformance("server", "python-server")
