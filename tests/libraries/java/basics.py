"""The command line reports each outcome, Basics.java passes, and a server in Java inherits its socket as descriptor 0."""
# needs: java javac

from contextlib import closing
from pathlib import Path

from common import Page, command_reports_each_outcome, passes_with_mock, stop
from support import JAVAC, LIBRARIES, ROOT, Site, equal

CLIENT = LIBRARIES / "java/Zhit.java"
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
    site.run(
        *JAVAC, "-encoding", "UTF-8", "-d", ".", CLIENT, Path(__file__).resolve().with_name("Basics.java"), site.write("Echo.java", ECHO)
    )
    equal(site.log("run"), "")
    passes_with_mock(site, "java", "-ea", "-cp", ".", "Basics")
    address = command_reports_each_outcome(site, "java", "-cp", ".", "Zhit")
    # Java also starts the source itself, here at its old path.
    assert site.run("java", ROOT / "examples/clients/Zhit.java", address, "t").endswith(" request 1\n")

    site.worker("--pool", "echo", "--slots", "1", "--server", "--", "java", "-cp", ".", "Echo")
    address = site.listener("--pool", "echo", "--wait", "30s", address="echo.sock")
    for _ in range(2):
        with closing(Page(address)) as page:
            equal([page.ask(b"one"), page.ask(b"two")], [b"one", b"two"])
    stop(site)
