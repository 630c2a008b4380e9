"""`zhit.ProcessPoolExecutor` imports the script wherever spawn would, and otherwise copies. test_definitions.py compares their results."""

import inspect
import multiprocessing
import sys

import pytest
import zhit
from support import Site, equal, raises

both = pytest.mark.modes("program", "children")

# Prints 10 if the server has run the top level, and otherwise 1.
SCRIPT = """
import lib
from zhit import ProcessPoolExecutor
lib.SCALE = 10

def scale(): return lib.SCALE

def main():
    with ProcessPoolExecutor(1, {arguments}) as executor:
        print(executor.submit(scale).result())
"""
GUARD = 'if __name__ == "__main__": main()\n'


@pytest.fixture(autouse=True)
def lib(site):
    site.write("lib.py", "SCALE = 1")


def outcome(site, *words, **more):
    """Returns the output, and the names of the warnings."""
    output = site.run(sys.executable, *words, **more)
    return output.splitlines()[0], [line.rpartition("[")[2].removesuffix("]") for line in site.log("run").splitlines()]


@both
@pytest.mark.parametrize(
    ("file", "words"),
    [
        pytest.param("script.py", ["script.py"], id="script"),
        pytest.param("shop/tool.py", ["-m", "shop.tool"], id="module"),
        pytest.param("shop/__main__.py", ["-m", "shop"], id="package"),
    ],
)
def test_servers_import_the_script_by_default(site, file, words):
    site.write(file, SCRIPT.format(arguments="") + GUARD)
    equal(outcome(site, *words), ("10", []))


def test_servers_import_a_script_that_runs_in_a_debugger(site):
    site.write("script.py", SCRIPT.format(arguments="") + GUARD)
    equal(outcome(site, "-m", "pdb", "-c", "continue", "-c", "quit", "script.py"), ("10", []))


@both
def test_without_a_script_it_copies_silently(site):
    equal(outcome(site, "-c", SCRIPT.format(arguments="") + GUARD), ("1", []))


def test_a_package_without_a_guard_does_not_run_again(site):
    site.write("shop/__main__.py", SCRIPT.format(arguments="") + "main()")
    equal(outcome(site, "-m", "shop"), ("1", []))


def test_a_script_with_a_setting_and_no_guard_is_refused(site: Site) -> None:
    equal(site.run(sys.executable, site.write("script.py", SCRIPT.format(arguments="") + "main()"), code=1), "")
    assert "its line 4; " in site.log("run") and "or pass import_script=False" in site.log("run"), site.log("run")


def test_the_warning_under_a_profiler_names_no_argument(site):
    site.write("script.py", SCRIPT.format(arguments="") + GUARD)
    run = "exec(open('script.py').read(), {'__name__': '__main__', '__file__': 'script.py'})"  # As cProfile does in Python 3.11.
    site.write("profiler.py", f"if __name__ == '__main__': {run}")
    equal(outcome(site, "profiler.py"), ("1", ["script-not-importable"]))
    assert "import_script" not in site.log("run")


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("import_script=False", ("1", [])),
        ("sandbox=False", ("10", [])),
        ("sandbox=__import__('zhit').Sandbox(read=['lib.py'])", ("1", ["script-not-imported"])),
        ("sandbox=__import__('zhit').Sandbox(read=['lib.py']), import_script=True", ("10", [])),
    ],
)
def test_the_arguments_decide_whether_it_imports(site, arguments, expected):
    site.write("script.py", SCRIPT.format(arguments=arguments) + GUARD)
    equal(outcome(site, "script.py"), expected)


def test_only_the_drop_in_refuses_a_context_that_forks(here: Site) -> None:
    with raises(ValueError, "remove mp_context"):
        zhit.ProcessPoolExecutor(1, multiprocessing.get_context("fork"))
    for kind, method in (zhit.ProcessPoolExecutor, "spawn"), (zhit.Executor, "fork"):
        with kind(1, multiprocessing.get_context(method)) as executor:
            equal(executor.submit(abs, -7).result(), 7)


def test_a_sandbox_cannot_read_the_script(site):
    job = "zhit.ProcessPoolExecutor(1, sandbox=True).submit(open, __file__)"
    site.write("script.py", f"import zhit\nif __name__ == '__main__': print(type({job}.exception()).__name__)")
    equal(outcome(site, "script.py"), ("PermissionError", []))


def test_it_works_under_pytest(here, capfd):
    with zhit.ProcessPoolExecutor(1) as executor:
        equal([executor.submit(outcome_of_a_job).result(), executor.submit(lambda: 2).result()], [1, 2])
    equal(capfd.readouterr().err, "")


def outcome_of_a_job():
    return 1


def test_it_is_an_executor_with_the_same_arguments():
    assert issubclass(zhit.ProcessPoolExecutor, zhit.Executor)
    equal(inspect.signature(zhit.ProcessPoolExecutor), inspect.signature(zhit.Executor))


@pytest.mark.parametrize("module", ["zhit", "zhit.api"])
def test_a_star_import_keeps_the_standard_class(site, module):
    source = f"from concurrent.futures import ProcessPoolExecutor\nfrom {module} import *\nprint(ProcessPoolExecutor.__module__)"
    equal(site.run(sys.executable, "-c", source), "concurrent.futures.process\n")
