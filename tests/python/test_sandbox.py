"""`sandbox=`: the servers lose the application's files, variables and network, and everything else works without a pickle in the page."""

import array
import asyncio
import builtins
import datetime
import decimal
import fractions
import io
import logging
import os
import signal
import socket
import sys
import traceback
import uuid
import warnings
import zoneinfo
from concurrent.futures.process import BrokenProcessPool
from pathlib import Path

import pytest
import zhit
from pools import User, pool_of, press_ctrl_c, wait_for_end
from support import PATIENCE, equal, eventually, raises

PARSER = """
import collections, dataclasses, enum, importlib, logging, os, socket, sys, warnings

@dataclasses.dataclass
class Size:
    width: int

@dataclasses.dataclass
class Unlisted:
    width: int

class Color(enum.Flag):
    RED, BLUE = 1, 2

Point = collections.namedtuple("Point", "x y")

class Broken(ValueError):
    pass

class VeryBroken(Broken):
    pass

class Foreign(KeyError):
    pass

class Plain:
    width = 3

class Row:
    def __init__(self, cells):
        self.cells = cells
    def __add__(self, other):
        return Row(self.cells + other.cells)
    def __iter__(self):
        return iter(self.cells)
    def __len__(self):
        return len(self.cells)

class Parser:
    handles = (Row,)
    ends = []
    def __enter__(self):
        pass
    def __exit__(self, kind, error, traceback):
        Parser.ends.append((kind and kind.__name__, str(error)))
    def run(self, code, value=None):
        return eval(code)
    def fail(self, code):
        raise eval(code)
    def upper(self, stream):
        while piece := stream.read(1000):
            yield piece.upper()
    @classmethod
    def ask(cls, code):
        return eval(code)
"""

SCRIPT = """
import dataclasses, os, zhit

TOP_LEVEL

@dataclasses.dataclass
class Size:
    width: int

class Parser:
    def size(self):
        return Size(os.path.exists(".env"))

if __name__ == "__main__":
    print(zhit.Pool(Parser, sandbox=zhit.Sandbox(types=[Size])).call(Parser.size))
    with zhit.Executor(1, sandbox=zhit.Sandbox(types=[Size])) as executor:
        print(*executor.map(lambda width: Size(width), range(3), chunksize=2))
"""

unpickled = []
sys.addaudithook(lambda event, arguments: event == "pickle.find_class" and unpickled.append(arguments))


@pytest.fixture(autouse=True)
def nothing_is_unpickled():
    unpickled.clear()
    yield
    equal(unpickled, [])


@pytest.fixture(scope="module")
def parsers(shared_here):
    for name, text in ("parsers.py", PARSER), (".env", "KEY=1"), ("settings.py", "KEY = 2"), ("fonts/a.ttf", "a"), ("out/old", ""):
        shared_here.write(name, text)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SECRET", "3")
        patch.setattr(sys, "argv", ["app", "--password=4"])
        yield __import__("parsers")


@pytest.fixture(scope="module")
def pool(parsers):
    sandbox = zhit.Sandbox(types=[parsers.Size, parsers.Color, parsers.Point, parsers.Broken], max_reply="8MiB")
    with zhit.Pool(parsers.Parser, sandbox=sandbox, logging=True, timeout=PATIENCE, wait=PATIENCE) as pool:
        yield pool


@pytest.fixture
def parser(pool):
    with pool.open() as parser:
        yield parser


def text_of(error):
    return "".join(traceback.format_exception(type(error), error, None))


@pytest.mark.modes("program", "python39", "python314")
def test_a_script_needs_no_paths_and_its_top_level_explains_itself(site):
    site.write(".env", "KEY=1")
    printed = site.run(sys.executable, site.write("script.py", SCRIPT.replace("TOP_LEVEL", "")))
    equal((printed, site.log("run")), ("Size(width=False)\nSize(width=0) Size(width=1) Size(width=2)\n", ""))
    site.run(sys.executable, site.write("script.py", SCRIPT.replace("TOP_LEVEL", "os.environ['SECRET']")), code=1, env={"SECRET": "1"})
    for note in "zhit.Sandbox(env=['SECRET'])", f"runs the top level of {site.folder}/script.py":
        assert note in site.log("run"), site.log("run")


def test_each_probe_needs_its_argument(shared_here, parsers, pool):
    folder = shared_here.folder
    with socket.create_server(("127.0.0.1", 0)) as listener:
        probes = {
            f"open('{folder}/.env').read()": (PermissionError, f"zhit.Sandbox(read=['{folder}/.env'])"),
            "open('fonts/a.ttf').read()": (FileNotFoundError, "zhit.Sandbox(read=['fonts/a.ttf'])"),
            "importlib.import_module('settings').KEY": (PermissionError, f"zhit.Sandbox(read=['{folder}/settings.py'])"),
            f"open('{folder}/out/new', 'w').write('x')": (PermissionError, "write="),
            "os.environ['SECRET']": (KeyError, "zhit.Sandbox(env=['SECRET'])"),
            f"socket.create_connection({listener.getsockname()}).close()": (PermissionError, "zhit.Sandbox(network=True)"),
        }
        allowing = zhit.Sandbox(read=[".env", "fonts", folder / "settings.py"], write=["out"], env=["SECRET"], network=True)
        for sandbox in None, allowing:
            with zhit.Pool(parsers.Parser, sandbox=sandbox) as other:
                equal(list(other.map("run", probes)), ["KEY=1", "a", 2, 1, "3", None])
        for code, (kind, note) in {**probes, "importlib.import_module('missing')": (ImportError, "zhit.Sandbox(read=[...])")}.items():
            with raises(kind) as caught:
                pool.call("run", code)
            assert note in text_of(caught[0]), text_of(caught[0])


def note_of(pool, code, value=None):
    with raises(Exception) as caught:
        pool.call("run", code, value)
    return "".join(note for note in getattr(caught[0], "__notes__", []) if "runs in a sandbox" in note)


@pytest.mark.parametrize(
    ("code", "advice"),
    [
        ("socket.socket(socket.AF_UNIX)", "No argument allows a Unix socket"),
        ("socket.socket(socket.AF_NETLINK, socket.SOCK_RAW)", "No argument allows this family"),
        ("__import__('multiprocessing').Lock()", "write=['/dev/shm']"),
        ("__import__('subprocess').run('true', preexec_fn=os.setpgrp)", "new process groups and sessions"),
        ("__import__('subprocess').run('true', start_new_session=True)", "new process groups and sessions"),
        ("os.setsid()", "new process groups and sessions"),
        ("os.chmod('.', 0o700)", "ignore_chmod=True"),
        ("open(__file__, 'r+')", "It may not write there"),
        ("__import__('subprocess').run(__file__)", "It may read this program"),
    ],
)
def test_a_note_advises_only_what_helps(pool, code, advice):
    note = note_of(pool, code)
    assert advice in note and "network=" not in note and "read=" not in note, note


def test_a_note_advises_only_a_path_that_the_home_directory_has(shared_here, parsers, monkeypatch):
    monkeypatch.setenv("HOME", str(shared_here.write("home/data/words", "").parents[1]))
    code = "open(os.path.expanduser(value))"
    with zhit.Pool(parsers.Parser, sandbox=True) as pool:
        assert "zhit.Sandbox(home=['~/data/words'])" in note_of(pool, code, "~/data/words")
        equal(note_of(pool, code, "~/output.pdf"), "")
        os.rmdir(pool.call("run", "os.getcwd()"))
        assert "Its private directory was removed" in note_of(pool, code, "~/output.pdf")


def test_no_note_advises_a_path_that_is_allowed(shared_here, parsers):
    rates, target = shared_here.write("rates.json", "old"), shared_here.write("elsewhere/b", "")
    shared_here.write("linked/a", "").with_name("b").symlink_to(target)
    shared_here.write("linked/closed", "").chmod(0)
    with zhit.Pool(parsers.Parser, sandbox=zhit.Sandbox(read=["rates.json", "linked"])) as pool:
        with pool.open() as parser:
            equal(parser.run("open('rates.json').read()"), "old")
            shared_here.write("rates.new", "new").replace(rates)
            for path in "rates.json", str(rates):
                with raises(PermissionError) as caught:
                    parser.run("open(value)", path)
                note = "".join(caught[0].__notes__)
                assert f"{rates} was replaced" in note and "restart the pool, or allow a folder that holds only this file" in note, note
        equal(pool.call("run", "open('rates.json').read()"), "new")
        for path, advice in [("linked/b", f"zhit.Sandbox(read=['{target}'])"), ("linked/closed", "The owner and the mode")]:
            assert advice in (note := note_of(pool, "open(value)", path)), note
        equal(note_of(pool, "open('linked/missing')"), "")


def test_home_and_ignore_chmod_reach_the_servers(shared_here, parsers, monkeypatch, capsys):
    font = shared_here.write("home/.fonts/brand.ttf", "brand")
    monkeypatch.setenv("HOME", str(font.parents[1]))
    copy = "open(__import__('shutil').copy2(os.path.expanduser('~/.fonts/brand.ttf'), 'copy')).read()"
    with zhit.Pool(parsers.Parser, sandbox=zhit.Sandbox(read=[font], home=["~/.fonts"], ignore_chmod=True)) as pool:
        equal(pool.call("run", copy), "brand")
    equal(capsys.readouterr().err, "")
    with zhit.Pool(parsers.Parser, sandbox=zhit.Sandbox(read=["~/.fonts"], env=["HOME"])) as pool, raises(FileNotFoundError):
        pool.call("run", copy)
    variable, path = capsys.readouterr().err.splitlines()
    assert "env=['HOME']) has no effect" in variable and path.endswith("zhit.Sandbox(home=['~/.fonts']) [sandbox-home]"), path


def test_a_font_that_pillow_cannot_open_gets_a_note(shared_here, parser):
    with raises(OSError) as caught:
        parser.run("importlib.import_module('PIL.ImageFont').truetype(value)", str(shared_here.folder / "fonts/a.ttf"))
    assert "such as a font, add it to zhit.Sandbox(read=[...])" in text_of(caught[0])


def test_the_memory_of_a_server_has_no_secret(parser):
    equal(parser.run("sys.argv"), ["app"])
    frames = "[repr(frame.f_locals) for frame, _ in __import__('traceback').walk_stack(None) if frame.f_code.co_name == '_run_server']"
    (plan,) = parser.run(frames)
    equal([word in plan for word in ("parsers:Parser", "SECRET", "password")], [True, False, False])


def test_values_arrive_equal(parsers, parser):
    import numpy

    moment = datetime.datetime(2020, 1, 2, tzinfo=zoneinfo.ZoneInfo("Europe/Berlin"))
    values = [moment, decimal.Decimal("1.5"), fractions.Fraction(1, 3), uuid.uuid4(), Path("a"), 1 << 70, {(1, 2): {b"x"}}, "ä" * 100_000]
    values += [array.array("d", [1]), parsers.Size(3), parsers.Color.RED | parsers.Color.BLUE, parsers.Point(1, 2), bytes(3 << 20)]
    values += [{-1: {-1, -2}, -2: 1 << 16_000}, {2.0**power for power in range(-1000, 1000)}, numpy.str_(""), numpy.bytes_(b"")]
    equal([(type(value), value) for value in parser.run("value", values)], [(type(value), value) for value in values])
    for dtype in "f8", "?", "U3", "M8[ns]", "m8[10s]", [("a", "i4"), ("b", "f4", (2,))]:
        for shape in (), (0, 2), (2, 3):
            sent = numpy.ones(shape, dtype)
            equal(repr(parser.run("value", sent)), repr(sent))
    equal(parser.run("value.width", parsers.Plain()), 3)


def test_a_result_that_cannot_travel_says_what_to_do(parser):
    with raises(TypeError, "From a sandbox, return plain data"):
        parser.run("Plain()")
    with raises(TypeError, "cannot receive the dataclass parsers.Unlisted from a sandbox: add it to zhit.Sandbox(types=[...])"):
        parser.run("[Unlisted(1)]")


def test_a_reply_that_is_too_large_says_what_to_do(pool):
    with raises(ValueError, "more than 8388608 bytes from a sandbox: raise zhit.Sandbox(max_reply=...)"), pool.open() as parser:
        parser.run("bytes(9 << 20)")


def test_handles_generators_streams_and_files_work(pool, parser):
    row = parser.run("Row([1, 2])")
    row.cells += [3]
    equal((list(row + row), len(row)), ([1, 2, 3] * 2, 3))
    equal(list(parser.run("(Size(width).width for width in range(3))")), [0, 1, 2])
    parser.upper(zhit.Stream([b"a" * (1 << 20)] * 9), zhit.Into(target := io.BytesIO()))
    equal(target.getvalue(), b"A" * (9 << 20))
    parser.run("value.write(b'new')", file := io.BytesIO())
    equal((file.getvalue(), file.tell()), (b"new", 3))


def test_jobs_broadcasts_and_asyncio_work(parsers, pool):
    async def page():
        async with pool.open() as parser:
            return await parser.run("Size(1)"), await (await parser.run("Row([2])")).cells

    equal(asyncio.run(page()), (parsers.Size(1), [2]))
    results = list(pool.map("run", ["Size(1)", "b'x'", "1 / 0", "Unlisted(1)"], chunksize=4, return_exceptions=True))
    equal([*results[:2], *map(type, results[2:])], [parsers.Size(1), b"x", ZeroDivisionError, TypeError])
    equal(list(pool.ask_all("ask", "Size(2)").results.values()), [parsers.Size(2)])
    equal([type(error) for error in pool.ask_all("ask", "Unlisted(2)").failed.values()], [TypeError])


def test_an_exception_arrives_as_its_nearest_allowed_base(parsers, parser):
    group = "ExceptionGroup('a', [ExceptionGroup('b', [Foreign()]), OSError()])"
    groups = [(group, builtins.ExceptionGroup, "a (2 sub-exceptions)")] if sys.version_info >= (3, 11) else []
    for code, kind, text in [
        ("Broken('bad', Size(1))", parsers.Broken, "('bad', Size(width=1))"),
        ("VeryBroken('bad')", parsers.Broken, "parsers.VeryBroken: bad"),
        ("Foreign('key')", KeyError, "parsers.Foreign: 'key'"),
        ("OSError(2, 'gone', '/a')", FileNotFoundError, "[Errno 2] gone: '/a'"),
        ("UnicodeDecodeError('ascii', b'a', 0, 1, 'bad')", UnicodeDecodeError, "'ascii' codec can't decode byte 0x61 in position 0: bad"),
        ("__import__('zhit').Busy('full')", zhit.Failed, "zhit.client.Busy: full"),
        *groups,
        ("SystemExit(1)", zhit.Failed, "SystemExit: 1"),
    ]:
        with raises(kind) as caught:
            parser.fail(code)
        equal((type(caught[0]).__name__, str(caught[0])), (kind.__name__, text))
        assert "raise eval(code)" in str(caught[0].__cause__)


def test_exit_gets_only_the_class_of_the_exception(pool):
    with raises(KeyError), pool.open():
        raise KeyError("password")
    kind, text = pool.call("run", "Parser.ends[-1]")
    equal((kind, "password" in text), ("KeyError", False))


def test_records_and_warnings_reach_the_page(parser, caplog):
    with caplog.at_level(logging.INFO), warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        parser.run("logging.getLogger('lib.fonts').info('%d%% of %s', 5, [1], extra={'page': 2}), warnings.warn('old', FutureWarning)")
    equal([(each.name, each.getMessage(), each.page) for each in caplog.records], [("lib.fonts", "5% of [1]", 2)])
    equal([(each.category, str(each.message)) for each in caught], [(FutureWarning, "old")])


def test_a_trace_has_the_spans_of_the_page(site):
    site.write("parsers.py", PARSER)
    user = User(site, "'parsers:Parser', sandbox=True")
    user("exec('from opentelemetry import trace; from opentelemetry.sdk.trace import *; from opentelemetry.sdk.trace.export import *')")
    user("exec('from opentelemetry.sdk.trace.export.in_memory_span_exporter import *; spans = InMemorySpanExporter()')")
    user("trace.set_tracer_provider(TracerProvider()), trace.get_tracer_provider().add_span_processor(SimpleSpanProcessor(spans)), None")
    equal(user("pool.call('run', '(1, 2)')"), (1, 2))
    equal(sorted(user("[span.name for span in spans.get_finished_spans()]")), ["zhit.call run", "zhit.page", "zhit.wait"])


def test_an_executor_explains_a_module_and_can_be_terminated(shared_here, parsers):
    with zhit.Executor(1, sandbox=True) as executor:
        with raises(TypeError) as caught:
            executor.submit(parsers.Size, 1).result()
        assert f"zhit.Sandbox(read=['{shared_here.folder}/parsers.py'])" in text_of(caught[0]), text_of(caught[0])
        pid = executor.submit(os.getpid).result()
        executor.submit(signal.pause)
        executor.terminate_workers()
    wait_for_end(pid)
    with zhit.Executor(1, initializer=int, initargs=["x"], sandbox=True) as executor, raises(BrokenProcessPool, "ValueError"):
        executor.submit(abs, 1).result()


def test_ctrl_c_reaches_the_server(site):
    site.write("slow.py", "import time\nclass Slow:\n  def run(self):\n    try: print('runs'); time.sleep(600)\n    finally: print('ends')")
    code = "import signal, zhit; signal.signal(2, signal.default_int_handler); zhit.Pool('slow:Slow', sandbox=True).call('run')"
    process = site.start(sys.executable, "-c", code)
    eventually("the call runs", lambda: "runs" in site.log("other"))
    press_ctrl_c(process)
    process.wait()
    eventually("the call has been interrupted", lambda: "\nends\n" in site.log("other"))


def test_only_equal_sandboxes_share_until_an_edit(site):
    site.write("lib/helper.py", "")
    reads, passes = "zhit.Sandbox(read=['lib'])", "zhit.Sandbox(env=['A'])"
    cases = [("True", "1"), ("zhit.Sandbox()", "1"), ("None", "1"), (reads, "1"), (passes, "1"), (passes, "2")]
    pools = [pool_of(site, f"'probe:Probe', sandbox={sandbox}", A=value) for sandbox, value in cases]
    equal((pools[0] == pools[1], len(set(pools))), (True, 5))
    assert "warning" not in site.log("user"), site.log("user")
    site.write("lib/data.txt", "")
    equal(pool_of(site, f"'probe:Probe', sandbox={reads}", A="1"), pools[3])
    site.write("lib/helper.py", "A = 1")
    assert pool_of(site, f"'probe:Probe', sandbox={reads}", A="1") not in pools


@pytest.mark.parametrize("target", ["shop.parts.probe:Probe", "shop/parts/probe.py:Probe"])
def test_a_class_by_its_name_needs_no_paths(site, target):
    for name in "shop/__init__.py", "shop/parts/probe.py":
        site.write(name, (site.folder / "probe.py").read_text())
    pool_of(site, f"{target!r}, sandbox=True")


def test_a_missing_path_fails_the_start(site):
    error = User(site, "'probe:Probe', sandbox=zhit.Sandbox(read=['nowhere'])")()
    assert "nowhere" in error and "--allow" not in error, error


def test_in_process_warns_and_checks_the_results(parsers, capsys):
    pool = zhit.Pool(parsers.Parser, sandbox=True, in_process=True)
    assert "ignores sandbox" in capsys.readouterr().err
    equal(pool.call("run", "(1, 2)"), (1, 2))
    with raises(TypeError, "zhit.Sandbox(types=[...])"):
        pool.call("run", "Size(1)")


@pytest.mark.parametrize(
    "arguments",
    [
        {"read": [1]},
        {"write": ""},
        {"env": ["A=1"]},
        {"env": {"A": "1"}},
        {"network": "host"},
        {"home": [1]},
        {"ignore_chmod": "no"},
        {"types": [dict]},
        {"max_reply": "3GiB"},
    ],
)
def test_a_wrong_argument_is_refused(arguments):
    with raises((TypeError, ValueError), next(iter(arguments))):
        zhit.Sandbox(**arguments)
