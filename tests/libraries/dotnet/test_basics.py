"""The .NET client's options, threads, outcomes and names."""

import re

import fixtures
import pytest
from common import command_reports_each_outcome, passes_with_mock, stop

pytestmark = pytest.mark.needs("dotnet")

RUNTIMES = ["dotnet", pytest.param("mono", marks=[pytest.mark.release, pytest.mark.needs("mono")])]


@pytest.mark.parametrize("runtime", RUNTIMES)
def test_options_are_sanitized_and_each_call_gets_its_own_reply(site, runtime):
    passes_with_mock(site, *fixtures.dotnet("Basics", runtime))


@pytest.mark.needs("cc")
def test_a_program_reports_each_outcome(site):
    """On mono, the client has no Unix sockets."""
    command_reports_each_outcome(site, *fixtures.dotnet("Command"))
    stop(site)


@pytest.mark.parametrize("runtime", RUNTIMES)
def test_the_client_compiles_beside_types_with_any_name_but_zhit_and_system(runtime):
    """If this fails, add the type to libraries/dotnet/qualify."""
    names = set(re.findall(r"\b[A-Z]\w*", fixtures.ZHIT_CS.read_text())) - {"Zhit", "System"}
    arities = ["", *("<" + ",".join(f"_{i}" for i in range(count)) + ">" for count in range(1, 5))]
    own = "".join(f"[System.Obsolete] class {name}{arity} {{}}\n" for name in sorted(names) for arity in arities)
    fixtures.csharp(fixtures.ZHIT_CS, own, flags=["-warnaserror"], runtime=runtime)
