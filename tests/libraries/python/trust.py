"""Only a page with the key can send a pickle, and no pickle makes a page import the served library."""

# needs: python3

import asyncio
import base64
import collections
import json
import os
import pickle
import sys
from pathlib import Path

from pools import prepare
from support import PATIENCE, ROOT, Site, equal, eventually, raises

sys.path.insert(0, str(ROOT / "python"))
import zhit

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
        return os.mkdir, (str(site.folder / "touched"),)


def serve(name, *flags):
    site.start("zhit", "serve", "--listen", name, "--", sys.executable, "-m", "zhit.host", *flags, "engine:Engine", log="serve")
    eventually("the socket exists", (site.folder / name).exists)
    return {"address": site.folder / name, "wait": PATIENCE}


def forged(**keys):
    stream = pickle.dumps(Touch())
    message = {"method": "echo", "args": [{"$": "pickle", "v": [{"$": "bytes", "v": 0}]}], "buffers": [len(stream)], **keys}
    return json.dumps(message).encode() + b"\n" + stream


async def open_async(pool):
    async with pool.open():
        pass


with Site() as site:
    prepare(site)
    site.write("engine/__init__.py", ENGINE)
    site.write("engine/parts.py", "class Part: pass\nclass Broken(ValueError): pass")
    site.write("other.py", "class Thing: pass")
    site.write("app/__init__.py", "")
    site.write("app/render.py", "class Picture: pass")
    os.environ.update(site.env)
    os.chdir(site.folder)
    sys.path.insert(0, str(site.folder))

    with zhit.Pool("engine:Engine", timeout=PATIENCE) as pool:
        with pool.open() as engine:
            equal((engine.secret, engine.run("collections.Counter('aa')")), (7, {"a": 2}))
            name = engine.run("os.environ['ZHIT_POOL']")
            with raises(TypeError, "add `import engine.parts`. The method has run"):
                engine.run("engine.parts.Part()")
            with raises(TypeError, "add `import other`"):
                engine.run("[other.Thing()]")
            with raises(ValueError) as caught:
                engine.fail("engine.parts.Broken(engine.parts.Part())")
            assert type(caught[0]) is ValueError and not {"engine", "other"} & set(sys.modules)
            equal(type(engine.run("__import__('ipaddress').ip_address('::1')")).__name__, "IPv6Address")
            import app  # noqa: F401
            import other

            with raises(TypeError, "add `import app.render`"):
                engine.run("app.render.Picture()")

            equal(type(engine.run("other.Thing()")), other.Thing)

            with raises(ValueError) as caught:
                engine.fail("ValueError('columns', set('abcdefghij'), range(3))")
            equal((type(caught[0]), caught[0].args), (ValueError, ("columns", set("abcdefghij"), range(3))))
            import urllib.error

            for body, readable in ("io.BytesIO(b'sorry')", True), ("open(os.devnull, 'rb')", False):
                with raises(urllib.error.HTTPError, "404") as caught:
                    engine.fail(f"urllib.error.HTTPError('/a', 404, 'Not Found', None, {body})")
                error = caught[0]
                equal((type(error), error.code, hasattr(error, "status_code")), (urllib.error.HTTPError, 404, False))
                equal(error.read() if readable else error.closed, b"sorry" if readable else True)
            from engine import Missing

            with raises(Missing, "a.txt"):
                engine.fail("Missing('a.txt')")
        equal(list(pool.ask_all("echo", range(3)).results.values()), [range(3)])

        # Other programs reach the private pool, but only with JSON.
        def ask(command, request):
            site.write("request", "").write_bytes(request)
            with open("request", "rb") as file:
                return site.run("zhit", command, "--pool", name, stdin=file)

        equal(ask("client", b'{"method":"echo","args":[5]}\n').strip(), '{"value":5}')
        for keys, text in ({}, "not allowed"), ({"key": ""}, "only for the processes"), ({"key": "ä"}, "only for the processes"):
            assert text in ask("client", forged(**keys))
            assert text.encode() in base64.b64decode(ask("broadcast", base64.b64encode(forged(**keys))).split()[-1])
        assert "pickle=True" in ask("client", b'{"do":"get","name":"secret"}\n')
        assert not Path("touched").exists()

        # The key is in no command line, environment, log or report.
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

    plain, open_to_all = serve("plain.sock"), serve("pickle.sock", "--pickle")
    with raises(ValueError, "add --pickle"), zhit.Pool("engine:Engine", **plain, pickle=True).open(Touch()):
        pass
    with raises(ValueError, "add --pickle"):
        asyncio.run(open_async(zhit.Pool("engine:Engine", **plain, pickle=True)))
    assert not Path("touched").exists()
    with zhit.Pool("engine:Engine", **open_to_all, pickle=True).open() as engine:
        equal((engine.secret, type(engine.echo(collections.Counter()))), (7, collections.Counter))
    with zhit.Pool("engine:Engine", **open_to_all).open() as engine, raises(TypeError, "pickle=True"):
        equal(engine.echo((1, b"a")), (1, b"a"))
        engine.run("collections.Counter()")
