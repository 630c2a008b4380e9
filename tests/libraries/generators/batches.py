"""Pages in Python, Node and PHP read the generators of a C++ server in batches. For .NET and Java, see their native.py."""
# needs: node php c++

import asyncio
import itertools
import sys
from unittest import mock

import fixtures
from support import ROOT, Site, equal

sys.path.insert(0, str(ROOT / "python"))
import zhit


def check_sizes(page):
    """Each item that has been read ahead has a token, so their number shows the size of the batch."""
    tokens = page.tokens(5000)
    for seconds, sizes in (0.049, [16, 32, 64, 128, 256, 512, 512]), (0.051, [512, 256, 128, 64, 32, 16, 8, 4, 2, 1, 1]), (0, [1, 2]):
        with mock.patch("zhit._caller.batches.time", monotonic=itertools.count(step=seconds).__next__):
            for size in sizes:
                next(tokens)
                equal(page.alive(), size - 1)
                list(itertools.islice(tokens, size - 1))
    next(tokens)
    tokens.close()
    equal((page.alive(), list(tokens)), (0, []))


async def check_asyncio(pool):
    async with pool.open() as page:
        tokens = await page.tokens(100)
        _, first = await tokens.__anext__()
        equal(await page.alive(), 16)
        await tokens.aclose()
        equal((await page.alive(), await first.number(), [item async for item in tokens]), (1, 0, []))
        for count in 0, 16, 100:
            equal([number async for number, _ in await page.tokens(count)], list(range(count)))


with Site() as site:
    site.worker("--slots", "1", "--server", "--", fixtures.c(fixtures.TESTS / "dotnet/library.cpp"))
    address = site.listener("--wait", "30s")
    with zhit.Pool(address=address).open() as opened:
        check_sizes(opened)
    asyncio.run(check_asyncio(zhit.Pool(address=address)))
    equal(site.run("node", fixtures.TESTS / "node/batches.mjs", address), "passed\n")
    equal(site.run("php", "-d", "display_errors=stderr", fixtures.TESTS / "php/batches.php", address), "passed\n")
