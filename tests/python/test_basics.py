"""Options are clean, buffers are sent whole, and each call gets its own reply, also with threads, signals and forks."""

import sys
import textwrap

from common import passes_with_mock

PAGE = '''
import array, os, signal, sys, zhit
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

ADDRESS = sys.argv[1]

def fails(kind, function, *arguments, **named):
    try:
        function(*arguments, **named)
    except kind:
        return True
    return False

def options(*text, **named):
    with zhit.Hit(ADDRESS, *text, **named) as hit:
        return hit.ask("options").decode()

def fork(check):
    """Starts a child. Returns a function that waits for it, and returns the result of its check."""
    child = os.fork()
    if not child:
        os._exit(0 if check() else 1)
    return lambda: os.waitpid(child, 0)[1] == 0

def time_out(*_):
    raise TimeoutError
'''


def page_passes(site, code):
    """The page is a process of its own, because it forks and gets signals, and its stderr must stay empty."""
    passes_with_mock(site, sys.executable, site.write("page.py", f"{PAGE}{textwrap.dedent(code)}print('done')"))


def test_options_are_clean(site):
    code = r"""
        assert options(label="/x\nttl=1h\r\0\x85") == "label=/x ttl=1h   "
        assert options(label="ab" + "€" * 100_000) == "label=ab" + "€" * 84
        assert options(label="\udcff") == "label=?"
        text = options(pool="p", ttl=timedelta(minutes=1), hit="k", wait=0, timeout="2s")
        assert text == "pool=p\nttl=60000ms\nhit=k\nwait=0ms\ntimeout=2s"
        assert options("pool=p\nttl=1m", wait=0.25) == "pool=p\nttl=1m\nwait=250ms"
        for name in ("pool", "ttl", "hit", "wait", "timeout"):
            assert fails(ValueError, options, **{name: "1s\nttl=1h"})
    """
    page_passes(site, code)


def test_buffers_are_sent_whole(site):
    code = """
        with zhit.Hit(ADDRESS) as hit:
            for count in (0, 100, 30_000):
                numbers = array.array("d", range(count))
                for buffer in (numbers, memoryview(numbers), memoryview(numbers)[::2]):
                    assert hit.ask(buffer) == buffer.tobytes()
                    assert hit.ask([buffer, b"end"]) == buffer.tobytes() + b"end"
            assert hit.ask(memoryview(b"abcdef").cast("B", (2, 3))) == b"abcdef"
    """
    page_passes(site, code)


def test_each_thread_gets_its_own_reply(site):
    code = """
        with zhit.Hit(ADDRESS) as hit:
            requests = [str(number).encode() * 30_000 for number in range(100)]
            assert list(ThreadPoolExecutor(4).map(hit.ask, requests)) == requests
    """
    page_passes(site, code)


def test_an_interrupted_call_ends_the_hit(site):
    code = """
        with zhit.Hit(ADDRESS) as hit:
            signal.signal(signal.SIGUSR1, time_out)
            assert fails(TimeoutError, hit.ask, f"signal {os.getpid()}")
            assert fails(zhit.Lost, hit.ask, "next")
    """
    page_passes(site, code)


def test_a_child_that_asks_first_owns_the_hit(site):
    code = """
        with zhit.Hit(ADDRESS) as hit:
            assert fork(lambda: True)()
            assert hit.ask("parent") == b"parent"
            assert fork(lambda: hit.ask("only") + hit.ask("user") == b"onlyuser")()
            assert fork(lambda: fails(zhit.Lost, hit.ask, "second child"))()
            assert fails(zhit.Lost, hit.ask, "parent")
    """
    page_passes(site, code)


def test_a_parent_that_asks_first_keeps_the_hit(site):
    code = """
        with zhit.Hit(ADDRESS) as hit:
            reader, writer = os.pipe()
            late_child = fork(lambda: os.read(reader, 1) and fails(zhit.Lost, hit.ask, "child"))
            assert hit.ask("first") == b"first"
            os.write(writer, b".")
            assert late_child()
            assert hit.ask("second") == b"second"
    """
    page_passes(site, code)
