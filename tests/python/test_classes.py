"""Pages call a class behind `zhit serve`, blocking and with asyncio, and `in_process` behaves in the same way."""

import asyncio
import importlib
import os
import shutil
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import zhit
from pools import host
from support import PATIENCE, equal, eventually, free_port, raises
from zhit._wire.failures import read_failure

PROGRAMS = Path(__file__).parent / "programs/test_classes"


def error_of(book, code):
    with raises(Exception) as caught:
        book.run(code)
    return caught[0]


def serve(site, library, name, *flags):
    return zhit.Pool(
        library.Book, address=host(site, name, "library:Book", flags=flags), wait=PATIENCE, pool=name if "--pool" in flags else None
    )


@pytest.fixture(scope="module")
def site(shared_here):
    shared_here.env["ZHIT_LOG"] = "info"
    return shared_here


@pytest.fixture(scope="module")
def library(site):
    shutil.copy(PROGRAMS / "library.py", site.folder)
    return importlib.import_module("library")


@pytest.fixture(scope="module")
def served(site, library):
    return serve(site, library, "books", "--pool", "books", "--processes", "1", "--broadcast-to-server")


@pytest.fixture(scope="module")
def troubled(site, library):
    """The pool of the cases that may leave warnings in its log."""
    return serve(site, library, "troubled", "--pool", "troubled", "--processes", "1", "--crashes", "crashes")


@pytest.fixture(scope="module")
def tls(site, served):
    address = site.tls_listener("--pool", "books", "--wait", "60s")
    return {"address": address, "certificate": site.folder / "own.pem", "ca": site.folder / "ca.pem"}


@pytest.fixture
def books(request, site, library, served):
    library.Book.threads.clear()
    if request.param == "served":
        yield served
    elif request.param == "tls":
        yield zhit.Pool(library.Book, **request.getfixturevalue("tls"))
    else:
        yield zhit.Pool("library:Book", in_process=True, pickle=request.param == "local")
    assert "WARN" not in site.log("books") and "Traceback" not in site.log("books")


KINDS = ["served", "local", "local_json"]
each_pool = pytest.mark.parametrize("books", KINDS, indirect=True)
with_tls_too = pytest.mark.parametrize("books", [*KINDS, pytest.param("tls", marks=pytest.mark.needs("openssl"))], indirect=True)


@with_tls_too
def test_keywords_and_large_values_arrive(books):
    with books.open() as book:
        equal(book.echo(method=2, remote=3), {"method": 2, "remote": 3})
        large = [os.urandom(3_000_000), b"", *(bytes([number]) * 999 for number in range(200)), "ä" * 70_000]
        assert book.echo(large) == large


@with_tls_too
def test_a_handle_belongs_to_its_page(books):
    with books.open() as book:
        tab = book.tab("news")["tab"]
        equal((tab.title(), book.title_of(tab), tab.close()), ("news", "news", "closed"))
    with raises(zhit.Lost, "the Hit has ended"):
        tab.title()
    with books.open() as book, raises(TypeError, "another Hit"):
        book.title_of(tab)


@with_tls_too
def test_wrong_calls_get_advice(books):
    with books.open() as book:
        with raises(TypeError, "_thread.lock"):
            book.lock()
        with raises(TypeError, "instead of async def"):
            book.later()
        with raises(AttributeError, "when the with block ends"):
            book.close()
        with raises(TypeError, "not iterable"):
            list(book)


@with_tls_too
def test_a_generator_runs_step_by_step(books, library):
    with books.open() as book:
        numbers = book.count(2)
        equal((next(numbers), book.log(), next(numbers)), (library.Size(0), ["0"], library.Size(1)))
        with raises(KeyError, "2"):
            next(numbers)
        equal(list(book.letters()), ["a", "b"])


@with_tls_too
def test_a_method_may_report_progress(books):
    with books.open() as book:
        book.run("import zhit; zhit.progress(1); assert not zhit.cancelled()")


@with_tls_too
def test_generators_end_before_close(books, tmp_path):
    with books.open(str(tmp_path / "events")) as book:
        numbers = book.count(9)
        next(numbers)
    equal((tmp_path / "events").read_text(), "0 finally")


@with_tls_too
def test_errors_of_the_constructor_and_of_close_reach_the_page(books, library):
    with raises(OSError, "disk full"), books.open("dirty"):
        pass
    with raises(library.Refused, "status 400"), books.open("invalid"):
        raise AssertionError("the block has run")


@each_pool
def test_exceptions_keep_their_class_and_fields(books, library):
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


async def check_asyncio(books, library):
    async with books.open() as book:
        equal(await asyncio.gather(book.echo(1), book(library.Book.echo, value=bytes(999_999))), [1, bytes(999_999)])
        tab = (await book.tab("news"))["tab"]
        equal((await tab.title(), await book(tab.title), await book.title_of(tab)), ("news",) * 3)
        equal([letter async for letter in await book.letters()], ["a", "b"])
        with raises(library.Refused):
            await book.run("raise Refused(status=1)")
    with raises(OSError, "disk full"):
        async with books.open("dirty"):
            pass


@each_pool
def test_asyncio_can_call_a_class(books, library):
    asyncio.run(check_asyncio(books, library))


@each_pool
def test_setup_and_calls_run_on_the_main_thread(books):
    with books.open() as book:
        is_main, is_same, set_up, thread = book.where()
        equal((is_main, is_same, set_up), (True, True, [thread]))


@each_pool
def test_ask_all_runs_only_public_classmethods(books, library):
    equal(list(books.ask_all(library.Book.double, b"\n").results.values()), [b"\n\n"])
    for name in "echo", "setup", "_private":
        equal([type(error) for error in books.ask_all(name).failed.values()], [AttributeError])


@pytest.mark.needs("openssl")
def test_a_missing_address_is_skipped(site, library, tls):
    missing = site.folder / "missing.sock"
    for _ in range(8):  # The order of the addresses is random.
        with zhit.Pool(library.Book, **{**tls, "address": f"{missing},{tls['address']}"}).open() as book:
            equal(book.echo(1), 1)


def test_a_pool_without_a_listener_is_busy(site, library):
    missing = site.folder / "missing.sock"
    for address in missing, f"tcp://127.0.0.1:{free_port()}":
        with raises(zhit.Busy, str(address)), zhit.Pool(library.Book, address=address).open():
            pass
        with raises(zhit.Busy, str(address)):
            asyncio.run(check_asyncio(zhit.Pool(library.Book, address=address), library))
    with raises(FileNotFoundError):
        zhit.Hit(missing)


def test_a_cancelled_task_ends_its_page(site, troubled):
    async def page():
        release = site.folder / "task"
        async with troubled.open() as book:
            task = asyncio.ensure_future(book.hold(str(release)))
            await asyncio.to_thread(eventually, "the call runs", release.with_suffix(".held").exists)
            task.cancel()
            await asyncio.wait([task])
            release.touch()
            with raises(zhit.Lost, "interrupted"):
                await book.echo(1)

    asyncio.run(page())


def test_a_loss_at_the_end_of_a_block_hides_no_exception_or_cancellation(troubled):
    async def page():
        with raises(zhit.Lost), troubled.open("fatal"):
            pass
        with raises(KeyError), troubled.open("fatal"):
            raise KeyError
        with raises(asyncio.CancelledError):
            async with troubled.open("fatal"):
                raise asyncio.CancelledError

    asyncio.run(page())


def test_a_block_ends_while_its_cancelled_call_runs(site, troubled):
    async def page():
        release = site.folder / "abandoned"
        async with troubled.open() as book:
            task = asyncio.ensure_future(book.hold(str(release)))
            await asyncio.to_thread(eventually, "the call runs", release.with_suffix(".held").exists)
            task.cancel()
        release.touch()

    asyncio.run(page())


def test_ctrl_c_ends_the_page(site, troubled, request):
    release, main = site.folder / "signal", threading.get_ident()

    def interrupt():
        eventually("the call runs", release.with_suffix(".held").exists)
        signal.pthread_kill(main, signal.SIGINT)

    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    request.addfinalizer(lambda: signal.signal(signal.SIGINT, before))
    with troubled.open() as book, ThreadPoolExecutor() as threads:
        threads.submit(interrupt)
        with raises(KeyboardInterrupt):
            book.hold(str(release))
        release.touch()
        with raises(zhit.Lost, "interrupted"):
            book.echo(1)


def test_a_forked_child_leaves_the_block_and_the_parent_keeps_its_instance(troubled):
    child = None
    try:
        with troubled.open() as book:
            if child := os.fork():
                os.waitpid(child, 0)
                equal(book.echo(1), 1)
    finally:
        if child == 0:
            os._exit(0)


def test_an_open_page_has_a_label_and_keeps_others_out(site, troubled):
    with troubled.options(label="/orders\n7").open():
        eventually("ping shows the label", lambda: "/orders 7" in site.run("zhit", "ping", "--hits", code=None))
        for argument in "", "x" * 5_000_000:
            with raises(zhit.Busy), troubled.options(wait=0.05).open(argument):
                pass


def test_a_call_times_out(site, troubled):
    with raises(zhit.Timeout) as caught, troubled.options(timeout=1).open() as book:
        book.hold(str(site.folder / "never"))
    assert isinstance(caught[0], zhit.Failed) and caught[0].code == 124
    with troubled.open() as book:
        equal(book.echo(1), 1)


def test_a_crash_leaves_a_report_and_the_pool_goes_on(site, troubled):
    with raises(zhit.Lost), troubled.open() as book:
        book.crash()
    eventually(
        "a report has the Python stack", lambda: any(b"in crash" in path.read_bytes() for path in site.folder.glob("crashes/**/*.*"))
    )
    with troubled.open() as book:
        equal(book.echo(1), 1)


def test_each_slot_keeps_its_thread(site, library):
    books = serve(site, library, "threads", "--slots", "2")
    seen = set()
    for _ in range(3):
        with books.open() as first, books.open() as second:
            for is_main, is_same, set_up, thread in first.where(), second.where():
                assert not is_main and is_same and len(set_up) == 2
                seen.add(thread)
    equal(sorted(seen), set_up)


@pytest.mark.parametrize(
    ("name", "kind", "text"), [("broken", ModuleNotFoundError, "import missing_library"), ("unready", KeyError, "in setup")]
)
def test_a_failed_start_leaves_its_exception(site, name, kind, text):
    site.write("broken.py", "import missing_library")
    site.write("unready.py", "class Book:\n    @classmethod\n    def setup(cls):\n        raise KeyError('licence')")
    server = (sys.executable, "-m", "zhit.host", "--failure", f"{name}.failure", f"{name}.py:Book")
    site.run("zhit", "serve", "--listen", "broken.sock", "--", *server, code=2)
    error = read_failure(site.folder / f"{name}.failure")
    assert type(error) is kind and text in str(error.__cause__), repr(error)


def test_a_class_is_named_by_its_file(site):
    path = site.write("shelf/single.py", "class Single:\n    def one(self): return 1")
    with zhit.Pool(f"{path}:Single", in_process=True).open() as single:
        equal(single.one(), 1)
    with raises(FileNotFoundError, f"{path.parent}/missing.py"):
        zhit.Pool(f"{path.parent}/missing.py:Single", in_process=True).call("one")


def test_wrong_uses_of_a_pool_get_advice(served):
    with raises(TypeError, "add @classmethod"):
        zhit.Pool(type("Wrong", (), {"setup": lambda cls: None}))
    with raises(ValueError, "MODULE:CLASS"):
        zhit.Pool("library.Book")
    with raises(AttributeError, "with pool.open"):
        served.open().echo(1)
