"""Each record is handled in the context of the job or task that caused it."""

import asyncio

from page import pool, request, taken
from support import equal


def submitted(name):
    request.set(name)
    return pool.submit("run", f"log.warning({name!r})")


for future in [submitted(str(number)) for number in range(6)]:
    future.result()
equal(sorted((record.msg, record.request) for record in taken()), [(str(number), str(number)) for number in range(6)])


async def task(name):
    request.set(name)
    async with pool.options(label=name).open() as lib:
        await lib.run("log.warning(zhit.label())")
    await pool.call_async("run", f"log.warning({name!r})")


async def tasks():
    await asyncio.gather(task("a"), task("b"))


asyncio.run(tasks())
equal(sorted((record.msg, record.request) for record in taken()), [("a", "a"), ("a", "a"), ("b", "b"), ("b", "b")])
pool.close()
