"""The modes of the package's tests, and the fixtures that depend on them. README.md describes both."""

import os
import sys

import pytest
from plugin import reported_site

pytest.register_assert_rewrite("pools")
import elsewhere
from pools import prepare
from zhit import _warning

REPEATING_MODES = ("children", *elsewhere.MODES)  # tests/system/python.rs must list the same ones.
MODES = ("program", "in_process", *REPEATING_MODES)

# The programs that cases run. They are not cases themselves, whatever their names.
collect_ignore = ["programs"]


def pytest_configure(config):
    os.environ.pop(_warning.VARIABLE, None)  # Many cases cause a warning.
    for mark in "modes(*names): run in each mode", *MODES:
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


@pytest.fixture(scope="module", autouse=True)
def mode(request):
    return getattr(request, "param", "program")


@pytest.fixture(autouse=True)
def forget_warnings():
    """The package prints each warning only once."""
    _warning._printed.clear()


def new_site(mode):
    with reported_site() as site:
        prepare(site, mode)
        yield site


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
