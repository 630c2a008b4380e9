"""The Python caller of test_endings.py. With `async` as its first argument, it uses asyncio."""

import asyncio
import contextlib
import sys

import zhit


class OwnError(Exception):
    pass


def new_block(address, label, ending):
    def on_progress(*_):
        if ending == "cancel":
            block.cancel()

    pool = zhit.Pool(address=address).options(label=label, timeout=timeout if ending == "timeout" else None, progress=on_progress)
    block = pool.open()
    return block


def run(block, ending):
    with block as instance:
        instance.pay()
        if ending == "throw":
            raise OwnError
        if ending in ("fail", "crash"):
            getattr(instance, ending)()
        if ending in ("timeout", "cancel"):
            with contextlib.suppress(zhit.Failed):
                instance.hang()


async def run_async(block, ending):
    async with block as instance:
        await instance.pay()
        if ending == "throw":
            raise OwnError
        if ending in ("fail", "crash"):
            await getattr(instance, ending)()
        if ending in ("timeout", "cancel"):
            with contextlib.suppress(zhit.Failed):
                await instance.hang()


def outcome(address, label, _place, ending):
    block = new_block(address, label, ending)
    try:
        if mode == "async":
            asyncio.run(run_async(block, ending))
        else:
            run(block, ending)
    except OwnError:
        return "own error"
    except zhit.Lost:
        return "Lost"
    except zhit.Failed as error:
        return f"Failed {error.code}"
    except (KeyError, OSError) as error:
        return type(error).__name__
    return "ok"


mode, timeout, *scenes = sys.argv[1:]
for scene in scenes:
    print(outcome(*scene.split(",")))
