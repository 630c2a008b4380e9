"""PHP calls the methods of real servers. The PHP files contain the checks."""

from pathlib import Path

import fixtures
import pytest
from common import C_METHODS, class_worker

from ..dotnet import shops

pytestmark = pytest.mark.needs("php")


def run(site, name):
    return site.run("php", "-d", "display_errors=stderr", Path(__file__).with_name(name), site.listener("--wait", "30s"))


def test_values_handles_and_errors_of_a_python_class_reach_php(site):
    class_worker(site, "shop:Shop", "--processes", "2")
    assert run(site, "calls.php").strip() == "passed"


@pytest.mark.needs("cc")
def test_values_streams_and_errors_of_a_c_server_reach_php(site):
    site.worker("--slots", "2", "--server", "--", C_METHODS)
    assert run(site, "methods.php").strip() == "passed"


@pytest.mark.needs("c++")
def test_a_cpp_generator_is_read_in_batches(site):
    site.worker("--slots", "1", "--server", "--", fixtures.c(fixtures.TESTS / "dotnet/library.cpp"))
    assert run(site, "batches.php") == "passed\n"


@pytest.mark.needs("c++")
def test_close_waits_for_destructors_and_throws_if_they_may_not_have_run(site):
    site.worker("--slots", "4", "--server", "--", fixtures.c(fixtures.TESTS / "dotnet/safeguards.cpp"))
    assert run(site, "endings.php") == "passed\n"


@pytest.mark.needs("c++")
def test_a_large_result_is_in_memory_only_once(site):
    site.worker("--server", "--", fixtures.c(fixtures.TESTS / "c/large_values.cpp"))
    assert run(site, "large.php") == "60000000 true 70000000\n"


@pytest.mark.parametrize("language", shops.LANGUAGES)
def test_a_saved_handle_lasts_until_it_is_released_and_only_the_last_block_commits(site, language):
    shops.serve(site, language)
    assert run(site, "sessions.php").split() == (["committed"] if language == "python" else ["destroyed"] * 2)
