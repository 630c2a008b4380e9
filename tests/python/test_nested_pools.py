"""A job may use a library that has a pool of another class inside. That pool is private to the job's server."""

import sys
from collections.abc import Iterator
from typing import Any

import pytest
import zhit
from pools import host, wait_for_end
from support import Site

SPEECH = """
import os, zhit

class Engine:
    def pid(self):
        return os.getpid()
    def call_back(self):
        return zhit.Pool("probe:Probe").call("pool")
    @classmethod
    def version(cls):
        return 1

pool = zhit.Pool(Engine, pool="speech", isolated=False, wait=60)

def pid():
    return pool.call(Engine.pid)
"""

PID = "__import__('speech').pid()"


@pytest.fixture(autouse=True)
def modules(shared_here: Site) -> None:
    if not (shared_here.folder / "speech.py").exists():
        shared_here.write("speech.py", SPEECH)
        shared_here.write("eager.py", "import speech\nspeech.pid()")
        shared_here.write("boxed.py", "import zhit\npool = zhit.Pool('speech:Engine', sandbox=True)")


@pytest.fixture(scope="module")
def outer(shared_here: Site) -> Iterator[Any]:
    with zhit.Pool("probe:Probe", wait=60, timeout=120) as pool:
        yield pool


@pytest.mark.modes("program", "children")
def test_an_executors_job_and_initializer_use_a_pool_that_ends_with_their_server() -> None:
    import speech

    with zhit.Executor(1, initializer=speech.pid) as executor:
        engine = executor.submit(speech.pid).result()
        assert executor.submit(speech.pid).result() == engine
    wait_for_end(engine)


@pytest.mark.modes("program", "children")
def test_each_server_has_its_own_pool_even_if_it_is_named() -> None:
    with zhit.Pool("probe:Probe", processes=2, preload=True, wait=60, timeout=120) as pool, pool.open() as second:
        with pool.open() as first:
            crashed, surviving = first.run(PID), second.run(PID)
            assert crashed != surviving
            with pytest.raises(zhit.Lost):
                first.run("os._exit(1)")
        wait_for_end(crashed)
        assert second.run(PID) == surviving


@pytest.mark.modes("program", "children")
@pytest.mark.parametrize(
    "code",
    [
        "__import__('eager')",
        "__import__('zhit').Pool('probe:Probe').call('pool')",
        "__import__('speech').pool.call('call_back')",
        "__import__('zhit').Executor(1).submit(abs, 1).result()",
    ],
)
def test_imports_cycles_and_executors_are_refused(outer: Any, code: str) -> None:
    with outer.open() as probe:
        probe.run("__import__('speech').pool.close()")
        with pytest.raises(RuntimeError, match="inside a server"):
            probe.run(code)


def test_a_job_asks_all_servers_of_its_pool(outer: Any) -> None:
    assert outer.call("run", "list(__import__('speech').pool.ask_all('version').results.values())") == [1]


@pytest.mark.needs("landlock")
def test_a_sandboxed_server_is_refused(shared_here: Site) -> None:
    with zhit.Pool("probe:Probe", sandbox=True, wait=60) as pool, pytest.raises(RuntimeError, match="in a sandbox"):
        pool.call("run", "__import__('zhit').Pool('builtins:dict').call('copy')")


@pytest.mark.modes("children")
def test_an_inner_pool_never_runs_without_its_sandbox(outer: Any) -> None:
    with pytest.raises(ValueError, match="cannot use sandbox without the program zhit"):
        outer.call("run", "__import__('boxed').pool.call('pid')")


def test_a_server_of_zhit_host_uses_a_pool_but_not_in_a_cycle(shared_here: Site) -> None:
    pool = zhit.Pool("probe:Probe", address=host(shared_here, "outer", "probe:Probe"), wait=60, timeout=120)
    assert pool.call("run", PID) > 0
    with pytest.raises(RuntimeError, match="inside a server"):
        pool.call("run", "__import__('speech').pool.call('call_back')")


def test_a_script_defines_both_the_job_and_the_inner_class(site: Site) -> None:
    main = "if __name__ == '__main__':\n    with zhit.ProcessPoolExecutor(1) as executor:\n        print(executor.submit(pid).result() > 0)"
    site.write("main.py", f"{SPEECH}\n{main}")
    assert site.run(sys.executable, "main.py").strip() == "True"
