""".NET exchanges every type with a zhit.hpp server, through generated interfaces."""

import re

import fixtures
import pytest
import zhit

pytestmark = pytest.mark.needs("dotnet", "c++")


@pytest.fixture(scope="module")
def address(shared_site):
    shared_site.worker("--slots", "1", "--server", "--", fixtures.c(fixtures.TESTS / "c/round_trips.cpp", *fixtures.WARNINGS))
    return shared_site.listener("--wait", "30s")


@pytest.fixture(scope="module")
def types(shared_site, address):
    return shared_site.run(*fixtures.dotnet("Zhit"), "--interfaces", address, "Shop.IShop")


def test_generated_types_mark_exactly_what_can_be_null(address, types):
    with zhit.Pool(address=address).open() as page:
        nulls = {name for row in page.make_rows(0, 40) for name, value in row.items() if value is None}
    assert {name.lower() for name in re.findall(r"\? (\w+)[,)]", re.search(r"record All\(.*", types)[0])} == nulls
    assert "Task<IFont> NewFontAsync" in types and "record Request(string Name)" in types, types


def test_every_value_can_be_sent_back_and_an_upload_outlasts_an_early_error(shared_site, address, types):
    page = fixtures.dotnet_page(fixtures.TESTS / "dotnet/written/RoundTrips.cs", types)
    assert shared_site.run(*page, address) == "4294967293\nArgumentException\nRaised 0 Read\nRaised\nLost\nRaised\n"
