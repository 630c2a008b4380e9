"""The asynchronous methods of the client for .NET pass the conformance tests."""

# needs: dotnet openssl

from support import conformance

conformance("client", "dotnet", "tls", "progress", "cancel", arguments=["async"])
