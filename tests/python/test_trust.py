"""Only a page with the key can send a pickle, and no pickle makes a page import the served library."""

import asyncio
import base64
import collections
import json
import os
import pickle
import sys
import urllib.error
from pathlib import Path

import pytest
import zhit
from pools import host
from support import PATIENCE, equal, eventually, raises

ENGINE = """
import collections, io, os, urllib.error
import engine.parts, other, app.render

class Missing(KeyError, FileNotFoundError):
    pass

class Engine:
    secret = 7
    def run(self, code, value=None):
        return eval(code)
    def fail(self, code):
        raise eval(code)
    @classmethod
    def echo(cls, value):
        return value
"""


class Touch:
    def __reduce__(self):
        return os.mkdir, (os.path.abspath("touched"),)


def forged(**keys):
    stream = pickle.dumps(Touch())
    message = {"method": "echo", "args": [{"$": "pickle", "v": [{"$": "bytes", "v": 0}]}], "buffers": [len(stream)], **keys}
    return json.dumps(message).encode() + b"\n" + stream


async def open_async(pool):
    async with pool.open():
        pass


def ask(site, name, command, request):
    site.write("request", "").write_bytes(request)
    with open("request", "rb") as file:
        return site.run("zhit", command, "--pool", name, stdin=file)


@pytest.fixture(scope="module")
def site(shared_here):
    site = shared_here
    site.write("engine/__init__.py", ENGINE)
    site.write("engine/parts.py", "class Part: pass\nclass Broken(ValueError): pass")
    site.write("other.py", "class Thing: pass")
    site.write("app/__init__.py", "")
    site.write("app/render.py", "class Picture: pass")
    return site


@pytest.fixture(scope="module")
def pool(site):
    with zhit.Pool("engine:Engine", timeout=PATIENCE) as pool:
        yield pool


@pytest.fixture
def engine(pool):
    with pool.open() as engine:
        yield engine


@pytest.fixture(autouse=True)
def forget_imports():
    yield
    for name in "engine", "engine.parts", "other", "app", "app.render":
        sys.modules.pop(name, None)


def test_a_private_pool_uses_pickle(pool):
    with pool.open() as engine:
        equal((engine.secret, engine.run("collections.Counter('aa')")), (7, {"a": 2}))
    equal(list(pool.ask_all("echo", range(3)).results.values()), [range(3)])


def test_no_pickle_imports_the_library(engine):
    with raises(TypeError, "add `import engine.parts`. The method has run"):
        engine.run("engine.parts.Part()")
    with raises(TypeError, "add `import other`"):
        engine.run("[other.Thing()]")
    with raises(ValueError) as caught:
        engine.fail("engine.parts.Broken(engine.parts.Part())")
    assert type(caught[0]) is ValueError and not {"engine", "other"} & set(sys.modules)


def test_a_pickle_may_import_the_standard_library(engine):
    equal(type(engine.run("__import__('ipaddress').ip_address('::1')")).__name__, "IPv6Address")


def test_a_page_gets_only_classes_of_the_modules_that_it_has_imported(engine):
    import app  # noqa: F401
    import other

    with raises(TypeError, "add `import app.render`"):
        engine.run("app.render.Picture()")

    equal(type(engine.run("other.Thing()")), other.Thing)


def test_an_exception_keeps_its_arguments(engine):
    with raises(ValueError) as caught:
        engine.fail("ValueError('columns', set('abcdefghij'), range(3))")
    equal((type(caught[0]), caught[0].args), (ValueError, ("columns", set("abcdefghij"), range(3))))


@pytest.mark.parametrize(("body", "readable"), [("io.BytesIO(b'sorry')", True), ("open(os.devnull, 'rb')", False)])
def test_an_http_error_arrives_with_or_without_its_body(engine, body, readable):
    with raises(urllib.error.HTTPError, "404") as caught:
        engine.fail(f"urllib.error.HTTPError('/a', 404, 'Not Found', None, {body})")
    error = caught[0]
    equal((type(error), error.code, hasattr(error, "status_code")), (urllib.error.HTTPError, 404, False))
    equal(error.read() if readable else error.closed, b"sorry" if readable else True)


def test_an_exception_may_have_two_builtin_bases(engine):
    from engine import Missing

    with raises(Missing, "a.txt"):
        engine.fail("Missing('a.txt')")


def test_other_programs_reach_a_private_pool_only_with_json(site, pool):
    with pool.open() as engine:
        name = engine.run("os.environ['ZHIT_POOL']")
    equal(ask(site, name, "client", b'{"method":"echo","args":[5]}\n').strip(), '{"value":5}')
    for keys, text in ({}, "not allowed"), ({"key": ""}, "only for the processes"), ({"key": "ä"}, "only for the processes"):
        assert text in ask(site, name, "client", forged(**keys))
        assert text.encode() in base64.b64decode(ask(site, name, "broadcast", base64.b64encode(forged(**keys))).split()[-1])
    assert "pickle=True" in ask(site, name, "client", b'{"do":"get","name":"secret"}\n')
    assert not Path("touched").exists()


def test_the_key_is_in_no_command_line_environment_log_or_report(site, pool):
    key = pool._place.running()["key"].encode()
    with raises(zhit.Lost), pool.open() as engine:
        engine.run("__import__('resource').setrlimit(4, (0, 0)) or os.abort()")
    reports = eventually("a report exists", lambda: [path for path in site.folder.glob("run/**/*crash*/**/*") if path.is_file()])
    for path in (
        *reports,
        *site.folder.glob("run/**/*.log"),
        *Path("/proc").glob("[0-9]*/cmdline"),
        *Path("/proc").glob("[0-9]*/environ"),
    ):
        try:
            assert key not in path.read_bytes(), path
        except OSError:
            assert path.parts[1] == "proc"


def test_a_host_refuses_pickle_without_the_flag(site):
    plain = {"address": host(site, "plain", "engine:Engine"), "wait": PATIENCE}
    with raises(ValueError, "add --pickle"), zhit.Pool("engine:Engine", **plain, pickle=True).open(Touch()):
        pass
    with raises(ValueError, "add --pickle"):
        asyncio.run(open_async(zhit.Pool("engine:Engine", **plain, pickle=True)))
    assert not Path("touched").exists()


def test_a_host_with_the_flag_serves_both_formats(site):
    open_to_all = {"address": host(site, "pickle", "--pickle", "engine:Engine"), "wait": PATIENCE}
    with zhit.Pool("engine:Engine", **open_to_all, pickle=True).open() as engine:
        equal((engine.secret, type(engine.echo(collections.Counter()))), (7, collections.Counter))
    with zhit.Pool("engine:Engine", **open_to_all).open() as engine, raises(TypeError, "pickle=True"):
        equal(engine.echo((1, b"a")), (1, b"a"))
        engine.run("collections.Counter()")
