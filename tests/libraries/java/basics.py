"""The command line reports each outcome, Basics.java passes, and a server in Java inherits its socket as descriptor 0."""
# needs: javac cc

from contextlib import closing

import fixtures
from common import Page, command_reports_each_outcome, passes_with_mock, stop
from support import Site, equal

ECHO = """
import java.nio.channels.*;

class Echo {
    public static void main(String[] words) throws Exception {
        var listener = (ServerSocketChannel) System.inheritedChannel();
        while (true)
            try (var hit = listener.accept()) {
                Channels.newInputStream(hit).transferTo(Channels.newOutputStream(hit));
            }
    }
}
"""

with Site() as site:
    passes_with_mock(site, *fixtures.java("Basics"))
    command_reports_each_outcome(site, *fixtures.java("Zhit"))

    site.worker("--pool", "echo", "--slots", "1", "--server", "--", *fixtures.java("Echo", ECHO))
    address = site.listener("--pool", "echo", "--wait", "30s", address="echo.sock")
    for _ in range(2):
        with closing(Page(address)) as page:
            equal([page.ask(b"one"), page.ask(b"two")], [b"one", b"two"])
    stop(site)
