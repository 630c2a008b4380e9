"""Python reads the generators of a C++ server in batches."""

import asyncio
import itertools
from unittest import mock

import fixtures
import pytest
import zhit

pytestmark = pytest.mark.needs("c++")


@pytest.fixture(scope="module")
def address(shared_site):
    shared_site.worker("--slots", "1", "--server", "--", fixtures.c(fixtures.TESTS / "dotnet/library.cpp"))
    return shared_site.listener("--wait", "30s")


def test_batches_grow_while_they_are_quick_and_shrink_when_they_are_slow(address):
    """Each item that has been read ahead has a token, so their number shows the size of the batch."""
    with zhit.Pool(address=address).open() as page:
        tokens = page.tokens(5000)
        for seconds, sizes in (0.049, [16, 32, 64, 128, 256, 512, 512]), (0.051, [512, 256, 128, 64, 32, 16, 8, 4, 2, 1, 1]), (0, [1, 2]):
            with mock.patch("zhit._caller.batches.time", monotonic=itertools.count(step=seconds).__next__):
                for size in sizes:
                    next(tokens)
                    assert page.alive() == size - 1
                    list(itertools.islice(tokens, size - 1))
        next(tokens)
        tokens.close()
        assert (page.alive(), list(tokens)) == (0, [])


def test_closing_an_async_generator_releases_the_items_that_were_read_ahead(address):
    async def check():
        async with zhit.Pool(address=address).open() as page:
            tokens = await page.tokens(100)
            _, first = await tokens.__anext__()
            assert await page.alive() == 16
            await tokens.aclose()
            assert (await page.alive(), await first.number(), [item async for item in tokens]) == (1, 0, [])

    asyncio.run(check())


@pytest.mark.parametrize("count", [0, 16, 100])
def test_an_async_loop_gets_every_item(address, count):
    async def read():
        async with zhit.Pool(address=address).open() as page:
            return [number async for number, _ in await page.tokens(count)]

    assert asyncio.run(read()) == list(range(count))
