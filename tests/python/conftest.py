"""The fixtures and marks of these tests. README.md describes them."""

import importlib.util
import os
import sys
import traceback

import pytest
from support import ROOT, Site, has, note_progress

pytest.register_assert_rewrite("pools")
import elsewhere
from pools import prepare
from zhit import _warning

REPEATING_MODES = ("children", *elsewhere.MODES)  # tests/system/python.rs must list the same ones.
MODES = ("program", "in_process", *REPEATING_MODES)

open_sites: list[Site] = []


def pytest_configure(config):
    os.environ.pop(_warning.VARIABLE, None)  # Many cases cause a warning.
    os.environ["ZHIT"] = os.environ.get("ZHIT") or str(ROOT / "target/debug/zhit")
    if os.sep in os.environ["ZHIT"]:
        os.environ["ZHIT"] = os.path.abspath(os.environ["ZHIT"])
    marks = (
        "modes(*names): run in each mode",
        "needs(*programs): skip without them",
        "since(*version): the oldest Python",
        "release: the tier",
    )
    for mark in *marks, *MODES:
        config.addinivalue_line("markers", mark)
    config.pluginmanager.register(elsewhere.Reporter() if elsewhere.IS_CHILD else elsewhere.Runner())


def pytest_generate_tests(metafunc):
    if modes := metafunc.definition.get_closest_marker("modes"):
        assert set(modes.args) <= set(MODES), f"the modes are {MODES}"
        repeated = {*elsewhere.VERSIONS, *(name for name in modes.args[1:] if name in REPEATING_MODES)}
        cases = []
        for name in modes.args:
            tier = [pytest.mark.release] if name in repeated else []
            cases.append(pytest.param(name, marks=[getattr(pytest.mark, name), *tier]))
        metafunc.parametrize("mode", cases, indirect=True, scope="module")


def pytest_collection_modifyitems(config, items):
    too_new = [item for item in items if any(sys.version_info < mark.args for mark in item.iter_markers("since"))]
    config.hook.pytest_deselected(items=too_new)
    items[:] = [item for item in items if item not in too_new]


def pytest_runtest_setup(item):
    note_progress()  # Each case gets the whole time limit.
    for need in (str(need) for mark in item.iter_markers("needs") for need in mark.args):
        if need == "bridges" and not has("ip"):  # CI excuses a kernel without bridges, but not a missing program.
            pytest.skip("needs ip")
        if not (importlib.util.find_spec(need.removeprefix("module ")) if need.startswith("module ") else has(need)):
            pytest.skip(f"needs {need}")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(call):
    report = yield
    if report.failed:
        report.sections.extend(("logs of the site", site.keep_evidence()) for site in open_sites)
        if call.excinfo and (seeds := seeds_of(call.excinfo.value)):
            report.sections.append(("seeds", "\n".join(seeds)))
    return report


def seeds_of(error: BaseException) -> list[str]:
    """Describes the variables `seed` and `SEED` of the code that raised this error."""
    scopes = [scope for frame, _ in traceback.walk_tb(error.__traceback__) for scope in (frame.f_locals, frame.f_globals)]
    return sorted({f"{name} = {scope[name]!r}" for scope in scopes for name in ("seed", "SEED") if name in scope})


@pytest.fixture(scope="module", autouse=True)
def mode(request):
    return getattr(request, "param", "program")


@pytest.fixture(autouse=True)
def forget_warnings():
    """The package prints each warning only once."""
    _warning._printed.clear()


def new_site(mode):
    with Site() as site:
        prepare(site, mode)
        open_sites.append(site)
        yield site
        open_sites.remove(site)


def enter(site):
    with pytest.MonkeyPatch.context() as patch:
        for name in [name for name in os.environ if name.startswith("ZHIT_")]:
            patch.delenv(name)
        for name, value in site.env.items():
            patch.setenv(name, value)
        patch.chdir(site.folder)
        patch.syspath_prepend(site.folder)
        patch.setattr(sys, "dont_write_bytecode", True)
        yield site
    for name, module in list(sys.modules.items()):
        if str(getattr(module, "__dict__", {}).get("__file__")).startswith(str(site.folder)):
            del sys.modules[name]


@pytest.fixture
def site(mode):
    yield from new_site(mode)


@pytest.fixture
def here(site):
    yield from enter(site)


@pytest.fixture(scope="module")
def shared_site(mode):
    yield from new_site(mode)


@pytest.fixture(scope="module")
def shared_here(shared_site):
    yield from enter(shared_site)
