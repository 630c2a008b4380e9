"""The command line reports each outcome, and Basics.cs passes."""
# needs: dotnet cc
# release: other platforms, again with mono

import fixtures
from common import again_with, command_reports_each_outcome, passes_with_mock, stop
from support import Site

with Site() as site:
    passes_with_mock(site, *fixtures.dotnet("Basics", again_with()))
    if not again_with():  # On mono, the client has no Unix sockets.
        command_reports_each_outcome(site, *fixtures.dotnet("Zhit"))
        stop(site)
