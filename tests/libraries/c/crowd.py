"""The client and the server of zhit.h serve a hundred Hits at once."""
# needs: cc
# release: other compilers, again with -fsanitize=address,undefined
# release: other compilers, again with -fsanitize=thread

import socket

import fixtures
from common import SERVER, Page, again_with, stop
from support import PATIENCE, Site, equal


def pages_end_early(address):
    pages = cancels, half, leaves, reads_little = [Page(address) for _ in range(4)]
    cancels.send(b"c")
    cancels.send((1).to_bytes(8, "big"), b"C")
    half.send(b"echo")
    half.socket.shutdown(socket.SHUT_WR)
    leaves.send(b"echo", b"D")
    reads_little.send(b"b3000000")
    equal(cancels.reply()[0], b"F")
    equal(half.reply(), (b"E", b"echo"))
    for page in pages:
        page.close()


with Site() as site:
    flags = ["-O1", "-g", "-pthread", again_with(), "-fno-sanitize-recover=undefined"] if again_with() else []
    server, pages = (fixtures.c(source, *flags) for source in (SERVER, SERVER.with_name("pages.c")))
    # At the first error that the sanitizer finds, the server exits, and its Hits are lost.
    site.worker("--slots", "100", "--broadcast-to-server", "--server", "--", "env", "TSAN_OPTIONS=halt_on_error=1", server)
    address = site.listener("--wait", "30s")
    crowd = site.start(pages, address, "100", log="pages")
    # The server answers these on other threads. The second one comes from the server itself.
    for request in ("t", "A"):
        site.run("zhit", "broadcast", request, code=None)
        page = Page(address)
        page.ask(b"At")
        page.close()
    for _ in range(20):
        pages_end_early(address)
    equal((crowd.wait(PATIENCE), site.log("pages")), (0, "100 pages\n"))
    site.run("zhit", "broadcast", "t")

    busy, last = Page(address), Page(address)
    assert busy.ask(b"t").endswith(b"request 1")  # A Hit that had not begun would go to the next server.
    busy.send(b"c")
    last.send(b"x")
    for page in (busy, last):
        kind, reason = page.reply()
        assert kind == b"X" and b"exit 3" in reason, (kind, reason)
        page.close()
    stop(site)
