"""Runs the cases that need another interpreter, or a patched one. One child pytest runs all selected cases of a mode."""

import importlib.util
import json
import os
import subprocess
import sys
import tempfile

import pytest
from support import ROOT, cache

PATCHES = {"gevent": "import gevent.monkey; gevent.monkey.patch_all()\n", "eventlet": "import eventlet; eventlet.monkey_patch()\n"}
VERSIONS = {"python39": "3.9", "python314": "3.14"}
MODES = (*PATCHES, *VERSIONS)
REPORTS = os.environ.pop("TEST_REPORTS", None)
IS_CHILD = REPORTS is not None


def mode_of(item):
    return getattr(item, "callspec", None) and item.callspec.params.get("mode")


def interpreter(mode):
    if mode in PATCHES:
        return sys.executable
    python = cache("") / f"python-{VERSIONS[mode]}/bin/python{VERSIONS[mode]}"
    return python.exists() and subprocess.check_output([python, ROOT / "tests/environment", "--small"], text=True).strip() + "/bin/python"


def run(mode, names):
    """Returns the outcome, the text and the seconds of each case."""
    if mode in PATCHES and not importlib.util.find_spec(mode):
        return dict.fromkeys(names, ("skipped", f"needs module {mode}", 0))
    if not (python := interpreter(mode)):
        return dict.fromkeys(names, ("skipped", f"needs Python {VERSIONS[mode]}, which .ci/install installs", 0))
    start = PATCHES.get(mode, "") + "import pytest; raise SystemExit(pytest.main())"
    with tempfile.NamedTemporaryFile("r") as reports, tempfile.NamedTemporaryFile("w+", suffix=".log", errors="replace") as output:
        variables = {**os.environ, "TEST_REPORTS": reports.name}
        code = subprocess.call([python, "-c", start, "-q", *names], cwd=ROOT, env=variables, stdout=output, stderr=output)
        output.seek(0)
        crash = ("failed", f"pytest has exited with {code}:\n{output.read()}", 0)
        results = {**dict.fromkeys(names, crash), **dict(map(json.loads, reports))}
    if code and all(outcome != "failed" for outcome, _, _ in results.values()):
        results[names[-1]] = crash
    return results


class Reporter:
    """The child's plugin."""

    failed = None

    def pytest_runtest_logreport(self, report):
        if (report.when == "call" or not report.passed) and report.nodeid != self.failed:
            self.failed = report.failed and report.nodeid  # The first failure of a case is its cause.
            text = report.longrepr[2] if report.skipped else "\n".join([report.longreprtext, *map("\n".join, report.sections)])
            with open(REPORTS, "a") as file:
                print(json.dumps([report.nodeid, [report.outcome, text, report.duration]]), file=file)


class Runner:
    """The parent's plugin."""

    def __init__(self):
        self.results = {}

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item):
        if (mode := mode_of(item)) not in MODES:
            return None
        item.session._setupstate.teardown_exact(None)  # The previous case has kept the fixtures of its file for this one.
        item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
        if item.nodeid not in self.results:
            self.results.update(run(mode, [other.nodeid for other in item.session.items if mode_of(other) == mode]))
        outcome, text, seconds = self.results[item.nodeid]
        details = {"passed": None, "skipped": (*item.location[:2], text), "failed": text}[outcome]
        report = pytest.TestReport(item.nodeid, item.location, {}, outcome, details, "call", duration=seconds)
        item.ihook.pytest_runtest_logreport(report=report)
        item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
        return True
