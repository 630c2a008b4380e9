"""The client for asyncio passes the conformance tests."""

# needs: openssl

from support import conformance

conformance("client", "python-asyncio", "tls", "progress", "cancel")
