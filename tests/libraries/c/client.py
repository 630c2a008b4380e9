"""The client of zhit.h against real listeners: sessions, forks, signals, limits and errors."""
# needs: cc

from pathlib import Path

from support import LIBRARIES, Site, equal, free_port

with Site() as site:
    site.run("cc", "-pthread", "-DZHIT_BODY_MAX=1000000", f"-I{LIBRARIES}/c", Path(__file__).resolve().with_name("page.c"), "-o", "page")
    site.worker("--slots", "1", "--server", "--", LIBRARIES / "conformance/drivers/c-server/start")
    unix = site.listener(address="a,b.sock")
    tcp = "tcp://" + site.listener(address=f"127.0.0.1:{free_port()}")

    def page(*words: str) -> list[str]:
        return site.run("./page", *words).splitlines()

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

    # Both Hits are open at the same time, so they need a second slot.
    site.worker("--pool", "two", "--slots", "2", "--server", "--", LIBRARIES / "conformance/drivers/c-server/start")
    two = site.listener("--pool", "two", address="two.sock")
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
