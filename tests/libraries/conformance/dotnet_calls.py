"""The client for .NET passes the conformance tests for calls."""

# needs: dotnet

from support import conformance

conformance("calls-client", "dotnet-calls", "ndarray", "stream", "pieces")
