"""The client for .NET passes the conformance tests."""

# needs: dotnet openssl

from support import conformance

conformance("client", "dotnet", "tls", "progress", "cancel")
