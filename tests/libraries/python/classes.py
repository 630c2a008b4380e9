"""Pages call a class behind `zhit serve`, blocking and with asyncio, and `in_process` behaves in the same way."""

# needs: python3 openssl

import asyncio
import importlib
import os
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

from support import PATIENCE, ROOT, Site, equal, eventually, free_port, raises

sys.path.insert(0, str(ROOT / "python"))
import zhit
from zhit._wire.failures import read_failure

LIBRARY = """
import ctypes, dataclasses, os, pathlib, resource, sys, threading, time

class Refused(Exception):
    def __init__(self, *, status, socket=None):
        super().__init__(f"status {status}")
        self.status, self.socket = status, socket

class Unprintable(Exception):
    def __str__(self):
        return f"lock is {self.lock.locked()}"

@dataclasses.dataclass
class Size:
    width: int

class Tab:
    def __init__(self, name):
        self.name = name
    def title(self):
        return self.name
    def close(self):
        return "closed"

class Book:
    handles = (Tab,)
    threads = []

    @classmethod
    def setup(cls):
        cls.threads.append(threading.get_ident())

    def __init__(self, name=""):
        if name == "invalid":
            raise Refused(status=400)
        self.name, self.events, self.thread = name, [], threading.get_ident()

    def close(self):
        assert self.thread == threading.get_ident()
        if self.name == "fatal":
            os._exit(1)
        if self.name == "dirty":
            raise OSError(28, "disk full")
        if self.name.startswith("/"):
            pathlib.Path(self.name).write_text(" ".join(self.events))

    def echo(self, value=None, **more):
        return more or value
    def where(self):
        return threading.current_thread() is threading.main_thread(), self.thread == threading.get_ident(), sorted(self.threads), self.thread
    def run(self, code):
        exec(code)
    def tab(self, name):
        return {"tab": Tab(name)}
    def title_of(self, tab):
        return tab.name
    def log(self):
        return self.events
    def count(self, end):
        try:
            for number in range(end):
                self.events.append(str(number))
                yield Size(number)
            raise KeyError(end)
        finally:
            self.events.append("finally")
    def letters(self):
        yield from "ab"
    def hold(self, path):
        pathlib.Path(path + ".held").touch()
        while not os.path.exists(path):
            time.sleep(0.01)
        return "late"
    def crash(self):
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        ctypes.string_at(0)
    def lock(self):
        return threading.Lock()
    async def later(self):
        pass
    @classmethod
    def double(cls, value):
        return 2 * value
"""


def error_of(book, code):
    with raises(Exception) as caught:
        book.run(code)
    return caught[0]


def serve(name, *flags):
    site.start("zhit", "serve", "--listen", name, *flags, "--", sys.executable, "-m", "zhit.host", "library:Book", log="serve")
    eventually("the socket exists", (site.folder / name).exists)
    return zhit.Pool(Book, address=site.folder / name, wait=PATIENCE, pool="books" if "--pool" in flags else None)


def check_calls(books):
    with books.open() as book:
        equal(book.echo(method=2, remote=3), {"method": 2, "remote": 3})
        large = [os.urandom(3_000_000), b"", *(bytes([number]) * 999 for number in range(200)), "ä" * 70_000]
        assert book.echo(large) == large
        tab = book.tab("news")["tab"]
        equal((tab.title(), book.title_of(tab), tab.close()), ("news", "news", "closed"))
        with raises(TypeError, "_thread.lock"):
            book.lock()
        with raises(TypeError, "instead of async def"):
            book.later()
        with raises(AttributeError, "when the with block ends"):
            book.close()
        with raises(TypeError, "not iterable"):
            list(book)

        numbers = book.count(2)
        equal((next(numbers), book.log(), next(numbers)), (library.Size(0), ["0"], library.Size(1)))
        with raises(KeyError, "2"):
            next(numbers)
        equal(list(book.letters()), ["a", "b"])
        book.run("import zhit; zhit.progress(1); assert not zhit.cancelled()")
    with raises(zhit.Lost, "the page has ended"):
        tab.title()
    with books.open() as book, raises(TypeError, "another page"):
        book.title_of(tab)

    with books.open(str(site.folder / "events")) as book:
        next(numbers := book.count(9))
    equal((site.folder / "events").read_text(), "0 finally")
    with raises(OSError, "disk full"), books.open("dirty"):
        pass
    with raises(library.Refused, "status 400"), books.open("invalid"):
        raise AssertionError("the block has run")


def check_exceptions(books):
    with books.open() as book:
        error = error_of(book, "raise Refused(status=403, socket=threading.Lock())")
        equal((type(error), str(error), error.status), (library.Refused, "status 403", 403))
        assert 'library.py", line' in str(error.__cause__) and "session.py" not in str(error.__cause__)
        error = error_of(book, "open('/missing')")
        equal((type(error), error.errno, error.filename), (FileNotFoundError, 2, "/missing"))
        equal(str(error), "[Errno 2] No such file or directory: '/missing'")
        error = error_of(book, "b'a\\xff'.decode()")
        equal((type(error), error.start, error.object), (UnicodeDecodeError, 1, b"a\xff"))
        error = error_of(book, "raise type('Unknown', (IndexError,), {})('x' * 9000)")
        equal((type(error), error.args), (IndexError, ("x" * 9000,)))
        error = error_of(book, "error = Unprintable(); error.lock = threading.Lock(); raise error")
        equal((isinstance(error, library.Unprintable), str(error)), (True, "lock is False"))
        error = error_of(book, "sys.exit(3)")
        equal((type(error), str(error)), (zhit.Failed, "SystemExit: 3"))
        error = error_of(book, "import asyncio; raise asyncio.CancelledError('late')")
        equal((type(error), str(error)), (zhit.Failed, "CancelledError: late"))
        equal(error_of(book, "import zhit; raise zhit.Failed(9, 'mine')").code, 9)
        if sys.version_info >= (3, 11):
            error = error_of(book, "raise ExceptionGroup('both', [KeyError(1), Refused(status=2)])")
            equal((error.message, [type(member) for member in error.exceptions]), ("both", [KeyError, library.Refused]))
        equal(book.echo(1), 1)


async def check_asyncio(books):
    async with books.open() as book:
        equal(await asyncio.gather(book.echo(1), book(Book.echo, value=bytes(999_999))), [1, bytes(999_999)])
        tab = (await book.tab("news"))["tab"]
        equal((await tab.title(), await book(tab.title), await book.title_of(tab)), ("news",) * 3)
        equal([letter async for letter in await book.letters()], ["a", "b"])
        with raises(library.Refused):
            await book.run("raise Refused(status=1)")
    with raises(OSError, "disk full"):
        async with books.open("dirty"):
            pass


async def check_cancelled_task(books):
    release = site.folder / "task"
    async with books.open() as book:
        task = asyncio.ensure_future(book.hold(str(release)))
        await asyncio.to_thread(eventually, "the call runs", release.with_suffix(".held").exists)
        task.cancel()
        await asyncio.wait([task])
        release.touch()
        with raises(zhit.Lost, "interrupted"):
            await book.echo(1)


async def check_lost_close(books):
    """The loss of the server at the end of a block hides neither an exception nor a cancellation."""
    with raises(zhit.Lost), books.open("fatal"):
        pass
    with raises(KeyError), books.open("fatal"):
        raise KeyError
    with raises(asyncio.CancelledError):
        async with books.open("fatal"):
            raise asyncio.CancelledError
    release = site.folder / "abandoned"
    async with books.open() as book:
        task = asyncio.ensure_future(book.hold(str(release)))
        await asyncio.to_thread(eventually, "the call runs", release.with_suffix(".held").exists)
        task.cancel()
    release.touch()


def check_interruption(books):
    release, main = site.folder / "signal", threading.get_ident()

    def interrupt():
        eventually("the call runs", release.with_suffix(".held").exists)
        signal.pthread_kill(main, signal.SIGINT)

    signal.signal(signal.SIGINT, signal.default_int_handler)
    with books.open() as book, ThreadPoolExecutor() as threads:
        threads.submit(interrupt)
        with raises(KeyboardInterrupt):
            book.hold(str(release))
        release.touch()
        with raises(zhit.Lost, "interrupted"):
            book.echo(1)


def check_fork(books):
    """The child leaves the block, and the parent keeps its instance."""
    child = None
    try:
        with books.open() as book:
            if child := os.fork():
                os.waitpid(child, 0)
                equal(book.echo(1), 1)
    finally:
        if child == 0:
            os._exit(0)


def check_faults(books):
    with books.options(label="/orders\n7").open() as book:
        eventually("ping shows the label", lambda: "/orders 7" in site.run("zhit", "ping", "--hits", code=None))
        for argument in "", "x" * 5_000_000:
            with raises(zhit.Busy), books.options(wait=0.05).open(argument):
                pass
    with raises(zhit.Timeout) as caught, books.options(timeout=1).open() as book:
        book.hold(str(site.folder / "never"))
    assert isinstance(caught[0], zhit.Failed) and caught[0].code == 124
    with raises(zhit.Lost), books.open() as book:
        book.crash()
    eventually(
        "a report has the Python stack", lambda: any(b"in crash" in path.read_bytes() for path in site.folder.glob("crashes/**/*.*"))
    )
    with books.open() as book:
        equal(book.echo(1), 1)


def check_threads(books):
    seen = set()
    for _ in range(3):
        with books.open() as first, books.open() as second:
            for is_main, is_same, set_up, thread in first.where(), second.where():
                assert not is_main and is_same and len(set_up) == 2
                seen.add(thread)
    equal(sorted(seen), set_up)


def check_failed_start():
    site.write("broken.py", "import missing_library")
    site.write("unready.py", "class Book:\n    @classmethod\n    def setup(cls):\n        raise KeyError('licence')")
    for name, kind, text in ("broken", ModuleNotFoundError, "import missing_library"), ("unready", KeyError, "in setup"):
        host = (sys.executable, "-m", "zhit.host", "--failure", f"{name}.failure", f"{name}.py:Book")
        site.run("zhit", "serve", "--listen", "broken.sock", "--", *host, code=2)
        error = read_failure(site.folder / f"{name}.failure")
        assert type(error) is kind and text in str(error.__cause__), repr(error)


with Site() as site:
    site.env["PYTHONPATH"] = str(ROOT / "python")
    os.environ.update(site.env)
    site.write("library.py", LIBRARY)
    sys.path.insert(0, str(site.folder))
    library = importlib.import_module("library")
    Book = library.Book

    books = serve("books.sock", "--pool", "books", "--processes", "1", "--broadcast-to-server", "--crashes", "crashes")
    local = zhit.Pool("library:Book", in_process=True)
    for pool in books, local, zhit.Pool("library:Book", in_process=True, pickle=False):
        check_calls(pool)
        check_exceptions(pool)
        asyncio.run(check_asyncio(pool))
        with pool.open() as book:
            is_main, is_same, set_up, thread = book.where()
            equal((is_main, is_same, set_up), (True, True, [thread]))
        Book.threads.clear()
        equal(list(pool.ask_all(Book.double, b"\n").results.values()), [b"\n\n"])
        for name in "echo", "setup", "_private":
            equal([type(error) for error in pool.ask_all(name).failed.values()], [AttributeError])
    assert "WARN" not in site.log("serve") and "Traceback" not in site.log("serve")

    tls = site.tls_listener("--pool", "books", "--wait", "60s")
    files = {"certificate": site.folder / "own.pem", "ca": site.folder / "ca.pem"}
    check_calls(zhit.Pool(Book, address=tls, **files))
    missing = site.folder / "missing.sock"
    for _ in range(8):  # The order of the addresses is random.
        with zhit.Pool(Book, address=f"{missing},{tls}", **files).open() as book:
            equal(book.echo(1), 1)
    for address in missing, f"tcp://127.0.0.1:{free_port()}":
        with raises(zhit.Busy, str(address)), zhit.Pool(Book, address=address).open():
            pass
        with raises(zhit.Busy, str(address)):
            asyncio.run(check_asyncio(zhit.Pool(Book, address=address)))
    with raises(FileNotFoundError):
        zhit.Hit(missing)

    asyncio.run(check_cancelled_task(books))
    check_interruption(books)
    check_fork(books)
    check_faults(books)
    asyncio.run(check_lost_close(books))
    check_threads(serve("threads.sock", "--slots", "2"))
    check_failed_start()

    path = site.write("shelf/single.py", "class Single:\n    def one(self): return 1")
    with zhit.Pool(f"{path}:Single", in_process=True).open() as single:
        equal(single.one(), 1)
    with raises(TypeError, "add @classmethod"):
        zhit.Pool(type("Wrong", (), {"setup": lambda cls: None}))
    with raises(ValueError, "MODULE:CLASS"):
        zhit.Pool("library.Book")
    with raises(AttributeError, "with pool.open"):
        books.open().echo(1)
