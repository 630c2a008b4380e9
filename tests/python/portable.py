"""Every kind of pool passes these checks, on every system. Run this file in an empty folder."""

import asyncio
import contextlib
import ctypes
import io
import os
import socket
import subprocess
import sys
import time
from fractions import Fraction
from pathlib import Path

import zhit
from support import PATIENCE, equal, limits, raises


class Part:
    size = 1


class Engine:
    handles = (Part,)

    @classmethod
    def setup(cls, name="default"):
        cls.name = {"default": "plain", "de": "german"}[name]

    @classmethod
    def teardown(cls):
        Path(f"teardown {os.getpid()}").touch()

    @classmethod
    def pid(cls):
        return os.getpid()

    def apply(self, function, *arguments):
        return function(*arguments)

    def echo(self, value):
        return value

    def parts(self):
        yield from (Part(), Part())

    def crash(self):
        os._exit(3)

    def obey(self):
        while not zhit.cancelled():
            zhit.progress(1)
            time.sleep(0.01)

    def hang(self, port=None):
        """Holds the GIL. The connection ends with this process."""
        self.connection = port and socket.create_connection(("127.0.0.1", port))
        (ctypes.PyDLL("kernel32").Sleep if os.name == "nt" else ctypes.PyDLL(None).sleep)(10**6)


def check_values(pool):
    with pool.options(label="/größe").open() as engine:
        for value in Fraction(1, 3), {"a": ["ü\r\n\x1a"]}, os.urandom(5_000_000):
            assert engine.echo(value) == value
        first, second = engine.parts()
        first.size = 7
        equal([engine.apply(getattr, part, "size") for part in (first, second)], [7, 1])
        with raises(ValueError, "invalid literal"):
            engine.apply(int, "x")
        engine.apply(io.BytesIO.write, file := io.BytesIO(), b"new")
        equal((file.getvalue(), engine.name, engine.apply(zhit.label)), (b"new", "german", "/größe"))
    equal(list(pool.map(Engine.echo, range(50), chunksize=7)), list(range(50)))


async def check_asyncio(pool):
    equal(await asyncio.gather(*(pool.call_async(Engine.echo, number) for number in range(20))), list(range(20)))
    running = asyncio.ensure_future(pool.options(progress=lambda *_: running.cancel()).call_async(Engine.obey))
    with raises(asyncio.CancelledError):
        await running
    async with pool.open() as one, pool.open() as other:
        equal([await part.size async for part in await one.parts()], [1, 1])
        equal(set(pool.ask_all(Engine.pid).results.values()), {await one.pid(), await other.pid()})
        with raises(zhit.Busy, "`wait`"):
            await pool.options(wait=0.1).call_async(Engine.pid)


def check_failures(pool):
    with pool.open() as bystander:
        with raises(zhit.Lost, "crash") as caught:
            pool.call(Engine.crash)
        equal((caught[0].answered, caught[0].may_have_run), (0, 1))
        for seconds in limits(0.5):
            with contextlib.suppress(zhit.Timeout), pool.options(timeout=seconds).open() as engine:
                with raises(zhit.Timeout):
                    engine.obey()
                hung = engine.pid()
                with raises(zhit.Timeout):
                    engine.hang()
                break
        assert (retired := pool.call(Engine.pid)) != hung
        assert pool.call(Engine.apply, zhit.retire)
        assert pool.call(Engine.pid) not in (retired, bystander.pid())


def check_kill():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(PATIENCE)
        with subprocess.Popen([sys.executable, __file__, str(listener.getsockname()[1])]) as page, listener.accept()[0] as server:
            page.kill()
            server.settimeout(PATIENCE)
            with raises(ConnectionError):
                equal(server.recv(1), b"")
                raise ConnectionError  # Windows raises this by itself.


def main():
    with zhit.Pool(Engine, processes=2, setup_args=["de"], wait=PATIENCE, grace=2 * PATIENCE) as pool:
        check_values(pool)
        asyncio.run(check_asyncio(pool))
        check_failures(pool)
        last = pool.call(Engine.pid)
    assert Path(f"teardown {last}").exists()
    with raises(KeyError, "fr"):
        zhit.Pool(Engine, setup_args=["fr"]).start()
    with zhit.Executor(1, max_tasks_per_child=2) as executor:
        pids = [executor.submit(os.getpid).result() for _ in range(3)]
    assert pids[0] == pids[1] != pids[2], pids
    check_kill()


if __name__ == "__main__":
    if sys.argv[1:]:
        zhit.Pool(Engine, grace=1).call(Engine.hang, int(sys.argv[1]))
    else:
        main()
