"""The asynchronous methods of the client for .NET pass the conformance tests for calls."""

# needs: dotnet

from support import conformance

conformance("calls-client", "dotnet-calls", "ndarray", "stream", "pieces", arguments=["async"])
