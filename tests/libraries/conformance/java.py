"""The client for Java passes the conformance tests."""

# needs: javac openssl

from support import conformance

conformance("client", "java", "tls", "progress", "cancel")
