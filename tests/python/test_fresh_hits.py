"""Each Hit and job of a `Pool` starts with the context variables, decimal context and directory that `setup` left."""

from __future__ import annotations

import importlib
import io
import sys
from collections.abc import Iterator
from typing import Any

import pytest
import zhit
from support import Site, equal

both = pytest.mark.modes("program", "children")

TENANTS = """
import contextvars, decimal, os

tenant = contextvars.ContextVar("tenant", default="none")

def state():
    return f"{tenant.get()} {decimal.getcontext().prec} {os.path.basename(os.getcwd())}"

def swap(name):
    before = state()
    tenant.set(name)
    decimal.getcontext().prec = len(name)
    os.chdir(os.path.join(os.path.dirname(__file__), name))
    return before

class Engine:
    @classmethod
    def setup(cls):
        swap("default")
    def swap(self, name):
        return swap(name)
    def pieces(self):
        yield state().encode()
    def close(self):
        Engine.closed = state()
    def last_close(self):
        return Engine.closed

class Saving(Engine):
    @classmethod
    def teardown(cls):
        open("saved", "w").close()
"""
SERVER = "import tenants, zhit; zhit.serve(lambda: None, lambda _, name: tenants.swap(name.decode()), setup=tenants.Engine.setup)"
FRESH, CHANGED = "default 7 default", "ada 3 ada"


@pytest.fixture(scope="module")
def tenants(shared_here: Site) -> Any:
    shared_here.write("tenants.py", TENANTS)
    for name in "default", "ada":
        (shared_here.folder / name).mkdir()
    return importlib.import_module("tenants")


@pytest.fixture(scope="module")
def pool(tenants: Any) -> Iterator[Any]:
    with zhit.Pool(tenants.Engine, wait=60) as pool:
        yield pool


@both
def test_a_hit_keeps_its_changes_until_its_end_and_no_longer(pool: Any) -> None:
    for _ in range(2):
        with pool.open() as engine:
            equal(engine.swap("ada"), FRESH)
            engine.pieces(zhit.Into(file := io.BytesIO()))
            equal([file.getvalue(), *engine.pieces()], [CHANGED.encode()] * 2)
        equal(pool.call("last_close"), CHANGED)


@both
@pytest.mark.parametrize("chunksize", [1, 5])
def test_jobs_that_share_a_hit_start_afresh(pool: Any, chunksize: int) -> None:
    equal(list(pool.map("swap", ["ada"] * 20, chunksize=chunksize)), [FRESH] * 20)


@both
def test_a_job_with_a_stream_starts_afresh(pool: Any) -> None:
    pool.submit("swap", "ada")
    pool.submit("pieces", zhit.Into(file := io.BytesIO())).result()
    equal(file.getvalue().decode(), FRESH)


@both
def test_teardown_runs_in_the_directory_that_setup_left(tenants: Any, shared_here: Site) -> None:
    with zhit.Pool(tenants.Saving) as pool:
        pool.call("swap", "ada")
    equal([path.parent.name for path in shared_here.folder.glob("*/saved")], ["default"])


def test_several_slots_share_only_their_directory(tenants: Any) -> None:
    with zhit.Pool(tenants.Engine, slots=2) as pool:
        equal([pool.call("swap", "ada") for _ in range(4)], [FRESH, *["default 7 ada"] * 3])


@both
def test_the_jobs_of_an_executor_keep_their_changes(tenants: Any) -> None:
    with zhit.Executor(1) as executor:
        executor.submit(tenants.swap, "ada").result()
        equal(executor.submit(tenants.state).result(), CHANGED)


def test_serve_with_setup_gives_each_hit_fresh_contexts(tenants: Any, shared_here: Site) -> None:
    shared_here.worker("--pool", "raw", "--slots", "1", "--server", "--", sys.executable, "-c", SERVER)
    address, replies = shared_here.listener("--pool", "raw", "--wait", "60s"), []
    for _ in range(2):
        with zhit.Hit(address) as hit:
            replies += [hit.ask("ada").decode() for _ in range(2)]
    equal(replies, [FRESH, CHANGED, "default 7 ada", CHANGED])
