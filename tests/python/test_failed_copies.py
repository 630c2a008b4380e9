"""If the copy of a script's code may be why a job failed, the error names the remedy."""

import json
import sys

import pytest
from support import Site, equal

has_notes = sys.version_info >= (3, 11)

FAILING = """
import functools, json, operator, zhit

class Shop:
    def fail(self, kind): raise kind("no")

def fail(kind): raise kind("no")

if __name__ == "__main__":
    with {executor} as executor:
        try:
            {job}
        except Exception as error:
            notes = getattr(error, "__notes__", [])
            print(json.dumps([repr(error), str(error), ["import_script=True" in note for note in notes]]))
"""

STRUCT = """
import msgspec, zhit
from models import Base

{definition}

with zhit.Executor(1) as executor:
    print(executor.submit(lambda: {job}).result())
"""
MODELS = "import msgspec\nclass Base(msgspec.Struct):\n    id: int"

SHADOWING = """
import zhit

def caught(_): return ConnectionError.__module__

def main():
    import collections
    with zhit.Executor(1, import_script=True) as executor:
        print(executor.submit(caught, collections.namedtuple("ConnectionError", "host")).result())

if __name__ == "__main__": main()
"""

QUOTED = """
import typing, zhit

class Node:
    next: typing.Optional["Node"]
    def names_itself(self): return typing.get_type_hints(Node)["next"] == typing.Optional[Node]

with zhit.Pool(Node) as pool:
    print(pool.call("names_itself"))
"""

REDEFINED = """
import typing, zhit
from zhit._wire import classes

def size(row): return typing.get_type_hints(row)["unit"].size, classes.find("__main__:Unit")

with zhit.Executor(1) as executor:
    for number in 1, 2:
        class Unit: size = number
        class Row:
            unit: "Unit"
            default = Unit
        print(executor.submit(size, Row).result())
"""


def failure(site, job, executor="zhit.Executor(1)"):
    return json.loads(site.run(sys.executable, site.write("script.py", FAILING.format(executor=executor, job=job))))


@pytest.mark.modes("program", "children", "python39")
@pytest.mark.parametrize("kind", ["NameError", "RecursionError", "AttributeError"])
def test_the_error_keeps_its_type_and_text_and_gets_a_note(shared_site, kind):
    equal(failure(shared_site, f"executor.submit(fail, {kind}).result()"), [f"{kind}('no')", "no", [True] if has_notes else []])


@pytest.mark.since(3, 11)
@pytest.mark.parametrize(
    "job",
    [
        "list(executor.map(fail, [NameError]))",
        "list(executor.map(fail, [NameError] * 2, chunksize=2))",
        "executor.submit(functools.partial(fail, kind=NameError)).result()",
        "executor.submit(Shop().fail, NameError).result()",
        "executor.submit(operator.methodcaller('fail', NameError), Shop()).result()",
    ],
)
def test_each_way_to_send_the_scripts_code_gets_the_note(shared_site, job):
    equal(failure(shared_site, job), ["NameError('no')", "no", [True]])


@pytest.mark.parametrize(
    ("executor", "job"),
    [
        pytest.param("zhit.Executor(1)", "executor.submit(fail, ValueError).result()", id="another error"),
        pytest.param("zhit.Executor(1)", "executor.submit(Shop).result(); executor.submit(eval, 'a').result()", id="no copied code"),
        pytest.param("zhit.ProcessPoolExecutor(1)", "executor.submit(fail, NameError).result()", id="already imported"),
        pytest.param("zhit.ProcessPoolExecutor(1, sandbox=True)", "executor.submit(fail, NameError).result()", id="sandbox"),
        pytest.param("zhit.Executor(1)", "executor.submit(lambda: None.name).result()", id="None"),
    ],
)
def test_there_is_no_note_if_importing_is_useless_or_unsafe(shared_site, executor, job):
    equal(failure(shared_site, job, executor)[2], [])


def test_there_is_no_note_without_a_script(shared_site):
    source = FAILING.format(executor="zhit.Executor(1)", job="executor.submit(fail, NameError).result()")
    equal(json.loads(shared_site.run(sys.executable, "-c", source)), ["NameError('no')", "no", []])


def use_struct(site, definition, job, code=0):
    site.write("models.py", MODELS)
    source = STRUCT.format(definition=definition, job=job)
    return site.run(sys.executable, "-c", source, code=code)


@pytest.mark.needs("module msgspec")
def test_a_copied_struct_that_loses_its_fields_is_refused_with_the_remedy(site):
    equal(use_struct(site, "class Event(Base): user: str", "Event.__name__", code=1), "")
    log = site.log("run").splitlines()[-1]
    assert log.startswith("TypeError") and "Struct Event would lack its fields" in log and "import_script=True" in log, log


@pytest.mark.needs("module msgspec")
def test_a_copied_struct_without_fields_of_its_own_works(shared_site):
    equal(use_struct(shared_site, "class Event(Base): pass", "Event(7).id"), "7\n")


@pytest.mark.parametrize("use", ["zhit.Executor(1).submit(draw).result()", "zhit.Pool(Dice).call(Dice.draw)"])
@pytest.mark.parametrize(
    ("dice", "code", "text"),
    [
        ("random.Random()", 1, "every copy of the random generator dice would draw the same numbers"),
        ("types.SimpleNamespace(random=random.Random().random)", 0, "[copied-random-generator]"),
        ("random.SystemRandom()", 0, ""),
    ],
)
def test_a_global_generator_is_refused_and_a_hidden_one_warns(site: Site, use: str, dice: str, code: int, text: str) -> None:
    source = f"import random, types, zhit\ndice = {dice}\ndef draw(_=None): return dice.random()\nclass Dice: draw = draw\n{use}"
    site.run(sys.executable, "-c", source, code=code)
    assert text in site.log("run") and bool(text) == bool(site.log("run")), site.log("run")


def test_a_generator_that_stays_in_its_module_is_not_refused(shared_site: Site) -> None:
    shared_site.write("games.py", "import random\ndice = random.Random()\ndef job(): return lambda: dice.random() < 1")
    equal(shared_site.run(sys.executable, "-c", "import games, zhit; print(zhit.Executor(1).submit(games.job()).result())"), "True\n")


def test_a_copied_class_does_not_replace_a_builtin_in_the_imported_script(shared_site):
    equal(shared_site.run(sys.executable, shared_site.write("script.py", SHADOWING)), "builtins\n")


def test_the_copied_class_of_a_pool_resolves_its_quoted_name(shared_site):
    equal(shared_site.run(sys.executable, "-c", QUOTED), "True\n")


def test_a_quoted_name_means_the_latest_copy_but_a_name_on_the_wire_means_none(shared_site):
    equal(shared_site.run(sys.executable, "-c", REDEFINED), "(1, None)\n(2, None)\n")
