"""The client for Node passes the conformance tests."""

# needs: node openssl

from support import conformance

conformance("client", "node", "tls", "progress", "cancel")
