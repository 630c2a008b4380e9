"""The server of zhit.h passes the conformance tests."""

# needs: cc

from support import conformance

conformance("server", "c-server")
