"""Debuggers and coverage tools in servers."""

import bdb
import importlib
import re
import sys

import pytest
import zhit
from support import ROOT, equal

PRICES = """
import pdb

class Prices:
    @classmethod
    def setup(cls, stops=False):
        if stops:
            breakpoint()
    @classmethod
    def inspect(cls):
        breakpoint()
    def run(self, source):
        exec(source)
        return 42
"""

ADVICE = "cannot stop at a breakpoint: .* in_process=True"


@pytest.fixture
def prices(here, monkeypatch):
    monkeypatch.delenv("PYTHONBREAKPOINT", raising=False)
    here.write("debugged_prices.py", PRICES)
    importlib.invalidate_caches()
    return "debugged_prices:Prices"


@pytest.mark.modes("program", "children", "python39", "python314")
def test_a_breakpoint_names_in_process(prices):
    with zhit.Pool(prices, wait=60) as pool:
        with pool.open() as instance:
            for source in "breakpoint()", "pdb.set_trace()":
                with pytest.raises(RuntimeError, match=ADVICE) as raised:
                    instance.run(source)
                assert "debugged_prices.py" in str(raised.value.__cause__)
                equal(instance.run("pass"), 42)
            with pytest.raises(zhit.Failed, match="SystemExit: 1"):
                instance.run("raise SystemExit(1)")
        (error,) = pool.ask_all("inspect").failed.values()
        assert re.match(ADVICE, str(error))


@pytest.mark.modes("program", "python314")
def test_a_breakpoint_in_setup_or_in_a_job_names_in_process(prices):
    with pytest.raises(Exception, match=ADVICE), zhit.Pool(prices, wait=60, setup_args=(True,)) as pool:
        pool.call("run", "pass")
    with zhit.Executor(1) as executor, pytest.raises(RuntimeError, match=ADVICE):
        executor.submit(exec, "breakpoint(); pass", {}).result()


def test_quitting_a_debugger_with_its_own_input_gives_no_advice(prices):
    remote = "import io; pdb.Pdb(stdin=io.StringIO('quit'), stdout=io.StringIO()).set_trace()\npass"
    with zhit.Pool(prices, wait=60) as pool, pytest.raises(bdb.BdbQuit):
        pool.call("run", remote)


def test_a_disabled_breakpoint_does_nothing(prices, monkeypatch):
    monkeypatch.setenv("PYTHONBREAKPOINT", "0")
    with zhit.Pool(prices, wait=60) as pool:
        equal(pool.call("run", "breakpoint()"), 42)


COVERED = """
class Prices:
    def double(self, price):
        return price * 2
"""

COVERED_TEST = """
def test_double(pool):
    assert pool.call("double", 21) == 42
"""


@pytest.mark.parametrize("arguments", ["", ", preload=True"])
def test_the_manuals_advice_on_coverage_counts_the_lines_of_servers(site, arguments):
    section = (ROOT / "docs/python-recipes.md").read_text().partition("## Coverage")[2]
    blocks = dict(re.findall(r"```(toml|python)\n(.*?)```", section.partition("\n## ")[0], re.DOTALL))
    site.write("pyproject.toml", blocks["toml"])
    site.write("conftest.py", blocks["python"].replace('"prices:Prices"', f'"prices:Prices"{arguments}'))
    site.write("prices.py", COVERED)
    site.write("test_prices.py", COVERED_TEST)
    site.run(sys.executable, "-m", "pytest", "--cov=prices", "--cov-fail-under=100", "test_prices.py")
