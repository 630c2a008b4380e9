"""Ctrl-C in `zhit.ProcessPoolExecutor`. Where the servers ignore or handle SIGINT, the standard class is the judge."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from pools import status
from support import PATIENCE, Site, equal, eventually
from zhit._keeper.times import INTERRUPT_SECONDS

SAVER = Path(__file__).parent / "programs/test_ctrl_c/saver.py"
STANDARD, OURS = "concurrent.futures:ProcessPoolExecutor", "zhit:ProcessPoolExecutor"

both = pytest.mark.modes("program", "children")


class Saver:
    """A run of the program, whose job has begun."""

    def __init__(self, site: Site, *words: str, folder: str = "run") -> None:
        self._result = site.write(f"{folder}/result", "")
        self.folder = self._result.parent
        self.process = site.start(sys.executable, SAVER, *words, cwd=self.folder, start_new_session=True)
        self.wait_for("first half")

    def lines(self) -> list[str]:
        return self._result.read_text().splitlines()

    def wait_for(self, line: str) -> None:
        eventually(f"the job has written {line!r}", lambda: line in self.lines())

    def press_ctrl_c(self) -> None:
        """Signals the process group, as a terminal does."""
        eventually("the program waits", lambda: status(self.process.pid)[:1] == ["S"])
        os.killpg(self.process.pid, signal.SIGINT)

    def let_job_finish(self) -> None:
        (self.folder / "go").touch()

    def outcome(self) -> tuple[int, list[str]]:
        return self.process.wait(PATIENCE), self.lines()


@both
@pytest.mark.parametrize(
    "shape", ["in_block", "at_end_of_block", "shutdown", "uncaught", pytest.param("in_asyncio", marks=pytest.mark.since(3, 11))]
)
def test_a_handler_gets_one_signal_and_its_job_finishes(site: Site, shape: str) -> None:
    def outcome(executor: str) -> tuple[int, list[str]]:
        saver = Saver(site, executor, "logs", shape, folder=executor.partition(":")[0])
        saver.press_ctrl_c()
        saver.wait_for("signal")
        saver.let_job_finish()
        return saver.outcome()

    ours = outcome(OURS)
    equal(ours[1], ["first half", "signal", "second half"])
    assert (site.folder / "zhit/exited").exists()
    if shape != "at_end_of_block":  # In Python 3.11, the standard class hangs at exit once Ctrl-C has interrupted its `shutdown`.
        equal(ours, outcome(STANDARD))


@both
def test_a_handler_can_end_its_job(site: Site) -> None:
    saver = Saver(site, OURS, "raises", "in_block")
    saver.press_ctrl_c()
    equal(saver.outcome(), (-signal.SIGINT, ["first half", "signal"]))


@pytest.mark.parametrize("keywords", ["{}", "{'preload': True}", "{'pool': 'savers'}"])
def test_a_job_that_ignores_the_signal_outlives_the_usual_limit(site: Site, keywords: str) -> None:
    saver = Saver(site, OURS, "ignores", "shutdown", keywords)
    saver.press_ctrl_c()
    with pytest.raises(subprocess.TimeoutExpired):
        saver.process.wait(INTERRUPT_SECONDS + 1)
    saver.let_job_finish()
    equal(saver.outcome(), (0, ["first half", "second half"]))


@both
@pytest.mark.parametrize("shape", ["nested", "uncaught"])
def test_a_second_ctrl_c_kills_the_job(site: Site, shape: str) -> None:
    saver = Saver(site, OURS, "logs", shape)
    saver.press_ctrl_c()
    saver.wait_for("signal")
    saver.press_ctrl_c()
    code, lines = saver.outcome()
    assert code == -signal.SIGINT and "second half" not in lines, (code, lines)


@pytest.mark.parametrize(("executor", "initializer"), [(OURS, "default"), (OURS, "top_level"), ("zhit:Executor", "ignores")])
def test_other_jobs_end_at_the_first_ctrl_c(site: Site, executor: str, initializer: str) -> None:
    saver = Saver(site, executor, initializer, "in_block", "{'import_script': True}")
    saver.press_ctrl_c()
    equal(saver.outcome(), (-signal.SIGINT, ["first half"]))


@pytest.mark.parametrize(("shape", "lines"), [("carries_on", ["first half", "second half"]), ("abandons", ["first half"])])
def test_a_program_that_catches_ctrl_c_decides_about_its_jobs(site: Site, shape: str, lines: list[str]) -> None:
    saver = Saver(site, OURS, "logs", shape)
    saver.press_ctrl_c()
    equal(saver.outcome(), (0, lines))
