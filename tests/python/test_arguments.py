"""An argument has its effect, or says that it has none, unless the reference lists it as ignored. A warning never fails a program."""

import ast
import concurrent.futures
import contextlib
import inspect
import itertools
import re
import subprocess
import sys

import pytest
import zhit
from support import PATIENCE, ROOT, equal, raises
from zhit import _warning
from zhit._caller import serve_flags
from zhit._load import statements

both = pytest.mark.modes("program", "children")

VALUES = {
    **dict.fromkeys(["wait", "timeout", "kill_after", "start_wait", "idle", "grace", "max_hits", "max_waiting", "shrink_after"], 60),
    **dict.fromkeys(["stop_first", "preload", "pickle", "sandbox", "logging", "record_raised", "output_in_errors"], True),
    **dict.fromkeys(["certificate", "ca"], "probe.py"),
    "keep_connection": False,
    "processes": 1,
    "min_processes": 0,
    "slots": 2,
    "setup_args": (),
    **dict.fromkeys(["max_memory", "kill_memory"], "1GiB"),
    "handles": ["probe:Probe"],
    "watch": ["probe.py"],
    "isolated": False,
    "pool": "name",
    "access_log": "log",
    "record_failed": "records",
    "address": "page.sock",
    "in_process": True,
}
LEFT_OUT = {"`address`": ["in_process"], "`in_process`": [], "[without the executable]": ["in_process", "address", "certificate", "ca"]}

DURATIONS = [
    *(f"3000000{unit}" if unit[0] in "nuµ" else f"0.5{unit}" if unit[0] == "y" else f"3{unit}" for unit in serve_flags._UNITS),
    "1S",
    "2 Hours",
    "1m 30s",
    "1.5H2MS",
]
INVALID = ["5", "5M", "1h 5M", "5 parsecs", "5 microseconds", "5 milliseconds", "500msecs", "2mn", "-5s", "s", ""]

FAILS = """
class Detail:
    pass

class Lib:
    @classmethod
    def setup(cls):
        raise ValueError("no licence", Detail())
"""

UNPICKLES = """
import sys, lib, zhit
sys.addaudithook(lambda event, arguments: event == "pickle.find_class" and print("unpickles"))
for pickle in False, True:
    try:
        zhit.Pool(lib.Lib, pickle=pickle).start()
    except ValueError as error:
        print("no licence" in str(error))
"""

AT_THE_PROMPT = """import signal, time, zhit
_ = signal.signal(signal.SIGINT, signal.default_int_handler); signal.raise_signal(signal.SIGINT)
executor = zhit.Executor(1)
futures = [executor.submit(print, "done") for _ in range(3)]
"""


@pytest.fixture
def warnings(capsys, monkeypatch):
    monkeypatch.setattr(_warning, "_printed", {})
    return lambda: capsys.readouterr().err


def names_in(text):
    return set(re.findall(r"\w+", text)) & VALUES.keys()


@pytest.mark.parametrize("row", LEFT_OUT)
def test_each_mode_warns_and_refuses_as_the_notes_say(here, monkeypatch, warnings, row):
    equal(VALUES.keys(), inspect.signature(zhit.Pool.__init__).parameters.keys() - {"self", "target"})
    section = (ROOT / "libraries/python/notes.md").read_text().partition("## Ignored arguments")[2]
    listed = next(line for line in section.splitlines() if line.startswith(f"| {row}")).split("|")
    monkeypatch.setenv("ZHIT_CHILD_SERVERS", "1")
    arguments = {name: value for name, value in VALUES.items() if name not in (*LEFT_OUT[row], *names_in(listed[4]))}
    if "in_process" not in arguments and "address" not in arguments:
        del arguments["kill_after"]  # It contradicts `slots`.
    for name in names_in(listed[4]):
        with raises(ValueError, f"cannot use {name} with"):
            zhit.Pool("probe:Probe", **arguments, **{name: VALUES[name]})
    with zhit.Pool("probe:Probe", **arguments):
        named = re.findall("ignores (.*?), (?:because|and encrypts)", warnings())
    equal(names_in(" ".join(named)), names_in(listed[3]))


def refusal_of_program(site, duration):
    command = [site.env["ZHIT"], "serve", f"--timeout={duration}", "--processes=none"]
    return re.search("--timeout|--processes", subprocess.run(command, check=False, capture_output=True, text=True).stderr)[0]


def test_durations_are_those_of_the_program(site):
    """The program takes at most 365 days, so the rest of this time shows how it has read a duration."""
    for duration in DURATIONS:
        rest = 365 * 86_400_000 - round(serve_flags.seconds("timeout", duration) * 1000)
        equal(
            (duration, [refusal_of_program(site, f"{duration} {rest + more}ms") for more in (0, 1)]),
            (duration, ["--processes", "--timeout"]),
        )
    for duration in INVALID:
        equal(refusal_of_program(site, duration), "--timeout")
        with raises(ValueError, "cannot use timeout="):
            serve_flags.seconds("timeout", duration)


def test_kill_after_must_be_a_time_and_needs_one_slot_for_each_server(monkeypatch):
    for wrong in -1, "5", "soon":
        with raises(ValueError, "kill_after="):
            zhit.Executor(1, kill_after=wrong)
    monkeypatch.setattr(serve_flags.cores, "available", lambda: 1)
    for slots in 2, "auto":
        with raises(ValueError, f"cannot use kill_after with slots={slots!r}"):
            zhit.Pool("probe:Probe", slots=slots, kill_after=0)
    zhit.Pool("probe:Probe", processes=2, slots=2, kill_after=0)


def test_a_builtin_type_in_handles_is_refused():
    class Options(dict):
        pass

    class Printer:
        handles = (list,)

    with raises(ValueError, "cannot use dict and list in handles"):
        zhit.Pool(Printer, handles=[dict, Options], in_process=True)
    zhit.Pool(Options, handles=[Options, object], in_process=True)


@pytest.mark.parametrize(("words", "cause"), [(["profiler.py"], "inside of"), (["-"], "no source"), (["script.py"], "")])
def test_import_script_warns_if_it_cannot_reach_the_script(site, words, cause):
    site.write(
        "profiler.py", "if __name__ == '__main__': exec(open('script.py').read(), {'__name__': '__main__', '__file__': 'script.py'})"
    )
    with site.write("script.py", "import zhit\nif __name__ == '__main__': zhit.Executor(1, import_script=True)").open() as script:
        site.run(sys.executable, *words, stdin=script)
    equal([cause in line for line in site.log("run").splitlines()], [True] * bool(cause))


def tracking(executor):
    def submit(*job, original=executor.submit):
        executor.futures.append(original(*job))
        return executor.futures[-1]

    executor.submit, executor.futures = submit, []
    return executor


def test_map_uses_a_replaced_submit_as_the_standard_library_does(here):
    def outcome(executor):
        with executor:
            results = [list(executor.map(divmod, range(5), [2] * 5, chunksize=size)) for size in (1, 2)]
            return results, len(executor.futures), type(executor.futures[5].result())

    equal(outcome(tracking(zhit.Executor(1))), outcome(tracking(concurrent.futures.ProcessPoolExecutor(1))))
    with tracking(zhit.Executor(1)) as executor:
        with raises(ValueError, "'x'") as caught:
            next(executor.map(int, "12x4", chunksize=4))
        equal((vars(caught[0]), executor.futures[0].exception(PATIENCE)), ({}, caught[0]))
        equal(list(itertools.islice(executor.map(abs, itertools.count(), buffersize=2), 3)), [0, 1, 2])
        unread = executor.map(abs, range(7), buffersize=1, chunksize=2)
    equal(list(unread), list(range(7)))


def test_the_map_of_a_pool_never_calls_submit(here, warnings):
    pool = tracking(zhit.Pool("probe:Probe", in_process=True))
    equal((list(pool.map("run", "123", chunksize=2)), pool.futures, warnings()), ([1, 2, 3], [], ""))


@both
def test_a_failed_start_needs_no_pickle(site):
    site.write("lib.py", FAILS)
    equal(site.run(sys.executable, "-c", UNPICKLES).split(), ["True", "unpickles", "True"])


def test_an_old_ctrl_c_at_the_prompt_cancels_no_job(site):
    # Newer Pythons end with SIGINT after such a Ctrl-C, even without zhit. Older ones forget it at the next statement.
    without_zhit = AT_THE_PROMPT.partition("executor")[0].replace(", zhit", "") + "pass\n"
    plain = subprocess.run([sys.executable, "-qi"], input=without_zhit, text=True, check=False)
    with site.write("typed", AT_THE_PROMPT).open() as typed:
        equal(site.run(sys.executable, "-qi", stdin=typed, code=plain.returncode).split(), ["done"] * 3)


def test_a_long_expression_fails_no_executor(site):
    site.run(
        sys.executable, site.write("script.py", f"import zhit\nA = {'+'.join('1' * 1200)}\nif __name__ == '__main__': zhit.Executor()")
    )
    equal(site.log("run"), "")


@pytest.mark.modes("program", "python39", "python314")
def test_a_server_imports_a_script_with_a_long_expression(site):
    terms = "+".join("1" * 2500)
    source = f"import sys, zhit\nA = {terms}\ndef job(): return A + {terms}, sys.getrecursionlimit()\n"
    source += "if __name__ == '__main__': print(*zhit.Executor(1, import_script=True).submit(job).result())"
    equal(site.run(sys.executable, site.write("script.py", source)).split(), ["5000", "1000"])


def test_a_broken_stderr_fails_no_warning():
    with contextlib.redirect_stderr(object()):
        zhit.Pool(dict, sandbox=True, in_process=True)


@pytest.mark.parametrize(
    ("source", "is_blamed"),
    [
        ("A = {}\nA['a']['b'] = 1", False),
        ("A: list = [1]\nA.append(2)", False),
        ("A = collections.defaultdict(list)\nA[1].append(2)", False),
        ("class A: pass\nA.size = 1", False),
        ("class A: pass\na = A(); a.size = 1", False),
        ("import os\nos.makedirs('out')", False),
        ("from lib import A\nA['a'] = 1", True),
        ("A = {}; A = lib.A\nA['a'] = 1", True),
        ("log = logging.getLogger()\nlog.setLevel(1)", True),
        ("class A: pass\nA().configure()", True),
        ("def configure(): pass\nconfigure()", True),
    ],
)
def test_a_line_whose_effect_arrives_gets_no_blame(source, is_blamed):
    equal(statements.effects(ast.parse(source)), {2} if is_blamed else set())


def test_a_guard_is_found_in_every_kind_of_block():
    blocks = ["if a:", "if a: pass\nelse:", "while a:", "with a:", "def a():", "class A:", "try: pass\nexcept A:", "try: pass\nfinally:"]
    for block in blocks + ["match a:\n case 1:"] * (sys.version_info >= (3, 10)):
        source = f"{block}\n  if __name__ == '__main__':\n    work()"
        equal((block, statements.guarded_lines(ast.parse(source))), (block, {source.count("\n") + 1}))
