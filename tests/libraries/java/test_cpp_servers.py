"""Java calls servers that use zhit.hpp. The classes in java17/ contain the checks."""

from pathlib import Path

import fixtures
import pytest
from common import tcp_listener

pytestmark = pytest.mark.needs("javac", "c++")


def page(name):
    return fixtures.java(name, Path(__file__).with_name("java17") / f"{name}.java")


def test_columns_give_the_same_values_and_errors_as_json(site):
    site.worker("--slots", "1", "--server", "--", fixtures.c(fixtures.TESTS / "c/records.cpp"))
    site.run(*page("Tables"), site.listener("--wait", "30s"))


def test_records_arrays_and_batches_arrive_and_close_waits_for_destructors(site):
    site.worker("--slots", "1", "--server", "--", fixtures.c(fixtures.TESTS / "dotnet/library.cpp"))
    site.run(*page("Native"), site.listener("--wait", "30s"))


def test_close_throws_if_the_destructors_may_not_have_run(site):
    site.worker("--slots", "2", "--server", "--", fixtures.c(fixtures.TESTS / "dotnet/library.cpp"))
    assert site.run(*fixtures.java("Endings"), "native", site.listener("--wait", "30s")) == "done\n"


def test_a_result_that_is_asked_for_as_floats_or_shorts_is_not_copied(site):
    site.worker("--slots", "1", "--server", "--", fixtures.c(fixtures.TESTS / "dotnet/library.cpp"))
    site.run(*page("Vectors"), site.listener("--wait", "30s"))


def test_every_value_can_be_sent_back_and_an_upload_outlasts_an_early_error(site):
    site.worker("--slots", "1", "--server", "--", fixtures.c(fixtures.TESTS / "c/round_trips.cpp", *fixtures.WARNINGS))
    site.run(*page("RoundTrips"), site.listener("--wait", "30s"), tcp_listener(site, "--wait", "30s"))
