"""The client for Python passes the conformance tests."""

# needs: openssl

from support import conformance

conformance("client", "python", "tls", "progress", "cancel")
