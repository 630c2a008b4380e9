"""Each warning has a name, and ZHIT_WARNINGS silences it or makes it an error."""

import ast
import re
import sys

import pytest
from pools import User, host, pool_of, status
from support import ROOT, equal

WORK = """
import os, signal
from zhit import _warning

class Work:
    def pool(self):
        return os.getppid()
    def echo(self, value):
        return value
    def warn(self):
        _warning.warn("of-server", "a text")
        return "done"

class Crashes(Work):
    @classmethod
    def teardown(cls):
        os.kill(os.getpid(), signal.SIGKILL)
"""

START = """
import asyncio, contextlib, multiprocessing, os, threading, zhit
from zhit import _warning

class Warns:
    def __reduce__(self):
        _warning.warn('of-call', 'a text')
        return int, ()

@contextlib.contextmanager
def shown():
    try:
        yield
    except RuntimeError as error:
        print("raised", str(error).rpartition(" ")[2])
"""

IGNORED_OPTION = "zhit.Pool('work:Work', address='nowhere.sock', max_waiting=1)"
LINE = "zhit: warning: the pool of work:Work ignores max_waiting, because it has an address; pass these flags to zhit serve"


@pytest.fixture(autouse=True)
def work(site):
    site.write("work.py", WORK)


def run(site, rules, source, code):
    return site.run(sys.executable, "-c", START + source, code=code, env={"ZHIT_WARNINGS": rules}).splitlines()


def names_in_source():
    """The name is the first argument of each function that warns, also behind `functools.partial`."""
    for path in (ROOT / "python/zhit").rglob("*.py"):
        for call in (node for node in ast.walk(ast.parse(path.read_text())) if isinstance(node, ast.Call)):
            function, *arguments = call.args if ast.unparse(call.func).endswith("partial") else (call.func, *call.args)
            if not re.fullmatch(r"(?!warnings\.)(.*\.)?_?warn(_once)?", ast.unparse(function)) or not arguments:
                continue
            if ast.unparse(arguments[0]) != "name":  # Otherwise, this function passes on the name of its caller.
                yield ast.literal_eval(arguments[0])


def test_the_manual_lists_each_name_once():
    section = (ROOT / "docs/python-warnings.md").read_text().partition("\n## Names")[2]
    equal(sorted(re.findall(r"`([a-z0-9-]+)`", section)), sorted(set(names_in_source())))


@pytest.mark.parametrize("rules", ["", "ignore:pool-of-root", "ignore:of-a-later-release"])
def test_the_name_follows_the_text(site, rules):
    run(site, rules, f"{IGNORED_OPTION}; {IGNORED_OPTION}", code=0)
    equal(site.log("run"), f"{LINE} [ignored-with-address]\n")


@pytest.mark.parametrize("rules", ["ignore:ignored-with-address", "ignore:pool-of-root, ignore:ignored-with-address ,error,"])
def test_an_ignored_warning_is_neither_printed_nor_an_error(site, rules):
    run(site, rules, IGNORED_OPTION, code=0)
    equal(site.log("run"), "")


@pytest.mark.parametrize("source", [IGNORED_OPTION, "zhit.Executor(1)", "from zhit import host; host.main(['work:Work'])"])
def test_an_invalid_rule_is_named(site, source):
    run(site, "error,ignore", source, code=1)
    assert "ValueError: cannot use 'ignore' in ZHIT_WARNINGS: write error, ignore:NAME" in site.log("run"), site.log("run")


@pytest.mark.modes("program", "python39", "python314")
def test_an_error_is_raised_each_time_and_fails_the_program_although_it_is_caught(site):
    equal(run(site, "error", f"for _ in 1, 2:\n    with shown(): {IGNORED_OPTION}", code=1), ["raised [ignored-with-address]"] * 2)
    first, last = site.log("run").splitlines()
    equal(first, f"{LINE} [ignored-with-address]")
    assert "the exit code is 1" in last and last.endswith("add ignore:ignored-with-address"), last


def test_one_test_fails_under_pytest(site):
    site.write(
        "test_it.py", f"import zhit\ndef test_bad(): {IGNORED_OPTION}\ndef test_good(): zhit.Pool(dict, in_process=True).call('copy')"
    )
    command = sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "-W", "error", "test_it.py"
    assert "2 passed" in site.run(*command)
    assert "1 failed, 1 passed" in site.run(*command, code=1, env={"ZHIT_WARNINGS": "error"})


PAGES = """
pool = zhit.Pool('work:Work')
with shown():
    pool.call('echo', Warns())
with shown():
    pool.submit('echo', Warns()).result()
with shown():
    asyncio.run(pool.call_async('echo', Warns()))
with shown(), pool.open():
    thread = threading.Thread(target=_warning.warn, args=("of-thread", "a text"))
    thread.start()
    thread.join()
print(pool.call('pool') > 0)
"""


@pytest.mark.modes("program", "children")
def test_calls_jobs_and_blocks_raise_and_the_pool_goes_on(site):
    equal(run(site, "error", PAGES, code=1), [*["raised [of-call]"] * 3, "raised [of-thread]", "True"])


def test_the_shutdown_of_an_executor_raises(site):
    source = "with shown(), zhit.Executor(1) as executor:\n    executor.submit(abs, -1).result()\n    _warning.warn('late', 'a text')"
    equal(run(site, "error", source, code=1), ["raised [late]"])


def test_a_warning_at_the_exit_fails_the_program_after_its_pool_has_ended(site):
    source = """
import atexit
atexit.register(print, "handler")
pool = zhit.Pool('work:Work')
print(pool.call('pool'))
atexit.register(_warning.warn, 'late', 'a text')
"""
    pool, handler = run(site, "error", source, code=1)
    equal((status(int(pool)), handler), ([], "handler"))
    assert "add ignore:late" in site.log("run") and "Traceback" not in site.log("run"), site.log("run")


def test_a_forked_child_fails_only_for_its_own_warnings(site):
    source = f"""
def use(method, *args):
    with contextlib.suppress(RuntimeError):
        zhit.Pool('work:Work').call(method, *args)

with contextlib.suppress(RuntimeError):
    {IGNORED_OPTION}
for args in ('pool',), ('echo', Warns()):
    child = multiprocessing.get_context('fork').Process(target=use, args=args)
    child.start()
    child.join()
    print(child.exitcode)
"""
    equal(run(site, "error", source, code=1), ["0", "1"])


@pytest.mark.parametrize("sandbox", [False, True])
def test_the_rules_reach_the_servers(site, sandbox):
    source = f"with zhit.Pool('work:Work', sandbox={sandbox}) as pool:\n  with shown(): print(pool.call('warn'))\n  pool.call('pool')"
    equal(run(site, "error,ignore:of-server", source, code=0), ["done"])
    equal(site.log("run"), "")
    equal(run(site, "error", source, code=0), ["raised [of-server]"])
    equal(site.log("run"), "zhit: warning: a text [of-server]\n")


def test_a_server_of_zhit_serve_has_its_own_rules(site):
    site.env["ZHIT_WARNINGS"] = "error"
    address = host(site, "strict", "work:Work")
    equal(run(site, "", f"with shown(): zhit.Pool('work:Work', address='{address}').call('warn')", code=0), ["raised [of-server]"])


def test_a_warning_of_the_keeper_follows_the_rules_of_its_user(site):
    source = "pool = zhit.Pool('work:Crashes')\npool.start()\n"
    run(site, "error,ignore:teardown-interrupted", source, code=0)
    assert "zhit: warning" not in site.log("run"), site.log("run")
    equal(run(site, "error", source + "with shown(): pool.close()", code=1), ["raised [teardown-interrupted]"])
    run(site, "error", source, code=1)
    equal(site.log("run").count("grace= to zhit.Pool [teardown-interrupted]\n"), 2)


def test_processes_with_other_rules_share_a_pool(site):
    first = pool_of(site, "'probe:Probe'")
    strict = User(site, log="strict", env={"ZHIT_WARNINGS": "error"})
    equal((strict(), site.log("strict"), site.log("user")), (first, "", ""))
