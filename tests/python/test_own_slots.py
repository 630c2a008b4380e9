"""`Busy` tells a caller if it holds the pool's slots itself."""

import asyncio
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
import zhit
from support import Site

pytestmark = pytest.mark.modes("program", "children")

HINT = "This thread itself holds"


@pytest.fixture(scope="module")
def pool(shared_here: Site) -> Iterator[Any]:
    with zhit.Pool("probe:Probe", processes=2, wait=60) as pool:
        yield pool


def refusal(pool: Any) -> str:
    with pytest.raises(zhit.Busy) as busy:
        pool.options(wait=0.05).call("pool")
    return str(busy.value)


async def async_refusal(pool: Any) -> str:
    with pytest.raises(zhit.Busy) as busy:
        async with pool.options(wait=0.05).open():
            pass
    return str(busy.value)


def test_only_the_holding_thread_is_told(pool: Any) -> None:
    with pool.open() as closed:
        pass
    with pool.open(), pool.open(), ThreadPoolExecutor() as threads:
        assert refusal(pool).count(f"{HINT} 2 of the pool's slots") == 1, closed
        assert HINT not in threads.submit(refusal, pool).result()


def test_only_the_holding_task_is_told(pool: Any) -> None:
    async def check() -> None:
        async with pool.open(), pool.open():
            assert f"{HINT} 2 " in await async_refusal(pool)
            assert HINT not in await asyncio.create_task(async_refusal(pool))
            assert f"{HINT} 2 " in refusal(pool)

    asyncio.run(check())
