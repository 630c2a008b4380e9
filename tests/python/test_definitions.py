"""A spawning `ProcessPoolExecutor` judges how zhit's two executors copy or import a script's code. The scripts are in definitions.txt."""

import json
import re
import sys
from pathlib import Path
from typing import NamedTuple

import pytest
from support import ROOT, equal

# zhit runs first, because the reference may import modules into the caller.
MAIN = """
if __name__ == "__main__":
    def _judge():
        import concurrent.futures, json, multiprocessing, sys, zhit

        def outcome(executor):
            def run(function, *args):
                return executor.submit(function, *args).result()
            with executor:
                try:
                    return repr(main(run) if "main" in globals() else run(job)).replace("__mp_main__", "__main__")
                except Exception as error:
                    return f"raises {type(error).__name__}: {error}"

        ours = [outcome(zhit.Executor(1, import_script=choice == "True")) for choice in sys.argv[1:]]
        ours.append(outcome(zhit.ProcessPoolExecutor(1)))
        print(json.dumps([outcome(concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context("spawn"))), *ours]))
    _judge()
"""


class Script(NamedTuple):
    name: str
    source: str

    def says(self, key: str) -> str:
        return "".join(re.findall(f"^# {key}: (.*)", self.source, re.MULTILINE))

    def exists_here(self) -> bool:
        return sys.version_info >= tuple(map(int, (self.says("since") or "3").split(".")))

    def case(self):
        marks = [pytest.mark.needs(f"module {module}") for module in self.says("module").split()]
        return pytest.param(self, marks=marks, id=self.name.replace(" ", "_"))


SCRIPTS = [Script(*part.split("\n", 1)) for part in Path(__file__).with_name("definitions.txt").read_text().split("\n=== ")[1:]]


@pytest.mark.parametrize("script", [script.case() for script in SCRIPTS if script.exists_here()])
def test_a_script_gives_the_result_of_the_reference(shared_site, script):
    path = shared_site.write("script.py", script.source + MAIN)
    variables = dict(re.findall("(.+)=(.*)", script.says("variable")))
    choices = ["False", "True"] if script.says("needs import_script") else ["False"]
    reference, copied, *imported = json.loads(shared_site.run(sys.executable, path, *choices, env=variables))
    assert not reference.startswith("raises"), reference
    equal(imported, [reference] * len(choices))
    if script.says("needs import_script"):
        assert copied.startswith("raises"), "the script no longer needs the option, or silently gives another result"
        assert not copied.startswith("raises TypeError") or "import_script=True" in copied, copied
    elif result := script.says("differs").partition(" | ")[0]:
        assert copied == result != reference
    else:
        equal(copied, reference)


def test_the_manual_lists_each_difference():
    notes = (ROOT / "libraries/python/notes.md").read_text()
    table = notes.partition("## Rare differences from `ProcessPoolExecutor`")[2].partition("\n#")[0]
    words = [script.says("needs import_script") or script.says("differs").partition(" | ")[2] for script in SCRIPTS]
    equal([each for each in words if each not in table], [])
