"""The client of zhit.h against real listeners: sessions, forks, signals, limits and errors, also in C++ and in strict C99."""
# needs: cc c++

import fixtures
from common import tcp_listener
from support import LIBRARIES, ROOT, Site, equal

with Site() as site:
    program = fixtures.c(fixtures.TESTS / "c/page.c", "-pthread", "-DZHIT_BODY_MAX=1000000")
    site.worker("--slots", "1", "--server", "--", LIBRARIES / "conformance/drivers/c-server/start")
    unix = site.listener("--wait", "30s", address="a,b.sock")
    tcp = tcp_listener(site, "--wait", "30s")

    def page(*words: str) -> list[str]:
        return site.run(program, *words).splitlines()

    for address in (unix, tcp):
        # There is only one slot, so each page also shows that the Hit before it has ended.
        equal(page("fail-in-source", address), ["lost 48 the request is incomplete: its source has failed", "answered 3 0 1"])
        equal(page("count-twice", address), ["answered 1 1"] * 2)
        equal(page("close-in-child", address), ["answered 1 1", "answered 1 2"])
        equal(page("get-signals", address), [])

        child, parent = page("stop-in-child", address)
        assert child.startswith("lost") and "its sink has failed" in child, child
        assert parent.startswith("lost") and "another process has ended" in parent, parent

        exact, longer = page("reach-limit", address)
        equal(exact, "answered 1000000 ...")
        assert longer.startswith("lost") and "more than 1000000 bytes; raise ZHIT_BODY_MAX" in longer, longer

        first, key = page("use-session", address)
        equal([first, *page("use-session", address, key)], ["answered 1 1", "answered 1 2", key])
        page("end-session", address, key)
        equal(page("count", address), ["answered 1 1"])

    # C++ closes a Hit at the end of a block. In strict C99, the C library hides getaddrinfo.
    flags = "-pthread", "-Wall", "-Wextra", "-Werror"
    equal(site.run(fixtures.c(fixtures.TESTS / "c/page.cpp", "-std=c++11", *flags), tcp), "1\n1\n")
    equal(site.run(fixtures.c(ROOT / "examples/c/ask.c", "-std=c99", *flags), tcp.replace("127.0.0.1", "localhost"), "n", "n"), "1\n2\n")

    # Both Hits are open at the same time, so they need a second slot.
    site.worker("--pool", "two", "--slots", "2", "--server", "--", LIBRARIES / "conformance/drivers/c-server/start")
    two = site.listener("--pool", "two", "--wait", "30s", address="two.sock")
    equal(page("open-after-fork", two), ["answered 1 1"])
    child, parent = page("reopen-after-fork", two)
    assert child.startswith("lost"), child
    equal(parent, "answered 1 1")

    equal(page("count", f"missing.sock,{tcp}"), ["answered 1 1"])
    equal(page("tcp-options", tcp), ["1", "15", "60000"])
    equal(page("count", "missing.sock"), ["cannot connect to missing.sock: No such file or directory"])
    assert "more than 107 bytes" in page("count", "x" * 108)[0]
    assert "write tcp://HOST:PORT" in page("count", f"{tcp},tcp://127.0.0.1")[0]
    assert "has no TLS" in page("count", tcp.replace("tcp", "tls"))[0]
    equal(page("omit-unit", unix), ["cannot use the option wait: it must be a positive time with a unit; write 5s, 250ms or 2m"])
