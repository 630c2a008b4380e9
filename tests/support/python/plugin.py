"""The fixtures and marks that all Python tests share. pyproject.toml loads this plugin, and tests/README.md describes it."""

import contextlib
import importlib.util
import os
import sys
import traceback

import pytest
from support import ROOT, Site, missing, note_progress

pytest.register_assert_rewrite("common", "preloaded")

_open_sites: list[Site] = []
# The logs of the sites that have closed during this case. A fixture's final checks are reported only after its site is gone.
_last_logs: list[str] = []


def pytest_configure(config):
    os.environ["ZHIT"] = os.environ.get("ZHIT") or str(ROOT / "target/debug/zhit")
    if os.sep in os.environ["ZHIT"]:
        os.environ["ZHIT"] = os.path.abspath(os.environ["ZHIT"])
    for mark in "needs(*programs): skip without them", "since(*version): the oldest Python", "release: the tier":
        config.addinivalue_line("markers", mark)


def pytest_collection_modifyitems(config, items):
    too_new = [item for item in items if any(sys.version_info < mark.args for mark in item.iter_markers("since"))]
    config.hook.pytest_deselected(items=too_new)
    items[:] = [item for item in items if item not in too_new]


def pytest_runtest_setup(item):
    note_progress()  # Each case gets the whole time limit.
    _last_logs.clear()
    for need in (str(need) for mark in item.iter_markers("needs") for need in mark.args):
        if need.startswith("module "):
            if not importlib.util.find_spec(need.removeprefix("module ")):
                pytest.skip(f"needs {need}")
        elif reason := missing(need):
            pytest.skip(reason)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(call):
    report = yield
    if report.failed:
        report.sections.extend(("logs of the site", logs) for logs in [*(site.keep_evidence() for site in _open_sites), *_last_logs])
        if call.excinfo and (seeds := _seeds_of(call.excinfo.value)):
            report.sections.append(("seeds", "\n".join(seeds)))
    return report


def _seeds_of(error: BaseException) -> list[str]:
    """Describes the variables `seed` and `SEED` of the code that raised this error."""
    scopes = [scope for frame, _ in traceback.walk_tb(error.__traceback__) for scope in (frame.f_locals, frame.f_globals)]
    return sorted({f"{name} = {scope[name]!r}" for scope in scopes for name in ("seed", "SEED") if name in scope})


@contextlib.contextmanager
def reported_site():
    """Creates a site whose logs appear in the report of a failed case."""
    with Site() as site:
        _open_sites.append(site)
        try:
            yield site
        finally:
            _open_sites.remove(site)
            _last_logs.append(site.logs())


@pytest.fixture
def site():
    with reported_site() as site:
        yield site


@pytest.fixture(scope="module")
def shared_site():
    with reported_site() as site:
        yield site
