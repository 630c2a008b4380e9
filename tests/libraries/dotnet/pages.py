"""Sessions, streams that throw, busy listeners, tasks and deadlines."""
# needs: dotnet
# release: other platforms, again with mono

import fixtures
from common import again_with, tcp_listener
from support import Site, equal

with Site() as site:
    site.worker("--slots", "1", "--builtin", "echo")
    busy = tcp_listener(site, "--pool", "none", "--wait", "50ms")
    local = [] if again_with() else [site.listener("--wait", "30s")]  # On mono, the client has no Unix sockets.
    equal(site.run(*fixtures.dotnet("Page", again_with()), busy, *local, tcp_listener(site, "--wait", "30s")), "done\n")
