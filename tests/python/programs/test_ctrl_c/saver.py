"""Usage: saver.py CLASS INITIALIZER SHAPE [KEYWORDS]. Runs a job that writes half of a file, and the rest once the file `go` exists."""

from __future__ import annotations

import ast
import asyncio
import atexit
import concurrent.futures
import pkgutil
import signal
import sys
import time
from collections.abc import Callable
from pathlib import Path


def log(line: str) -> None:
    with open("result", "a") as file:
        print(line, file=file)


def save() -> None:
    log("first half")
    while not Path("go").exists():
        time.sleep(0.01)
    log("second half")


def give_up(*_: object) -> None:
    log("signal")
    raise RuntimeError("the handler has ended the job")


if __name__ != "__main__" and sys.argv[2] == "top_level":
    signal.signal(signal.SIGINT, lambda *_: None)


def initialize(kind: str) -> None:
    if kind not in ("default", "top_level"):
        handlers: dict[str, Callable[..., None] | int] = {"ignores": signal.SIG_IGN, "logs": lambda *_: log("signal"), "raises": give_up}
        signal.signal(signal.SIGINT, handlers[kind])
    atexit.register(Path("exited").touch)


def create() -> concurrent.futures.Executor:
    keywords = ast.literal_eval(sys.argv[4]) if sys.argv[4:] else {}
    executor: concurrent.futures.Executor = pkgutil.resolve_name(sys.argv[1])(1, None, initialize, (sys.argv[2],), **keywords)
    return executor


def in_block() -> None:
    with create() as executor:
        executor.submit(save).result()


def at_end_of_block() -> None:
    with create() as executor:
        executor.submit(save)


def nested() -> None:
    with create() as outer, create() as inner:
        outer.submit(abs, 0).result()
        inner.submit(save).result()


def shutdown() -> None:
    executor = create()
    try:
        executor.submit(save).result()
    except KeyboardInterrupt:
        executor.shutdown(wait=True, cancel_futures=True)


def uncaught() -> None:
    executor = create()
    executor.submit(save).result()


def in_asyncio() -> None:
    async def main() -> None:
        with create() as executor:
            await asyncio.get_running_loop().run_in_executor(executor, save)

    asyncio.run(main())


def carries_on() -> None:
    with create() as executor:
        future = executor.submit(save)
        try:
            future.result()
        except KeyboardInterrupt:
            Path("go").touch()


def abandons() -> None:
    with create() as executor:
        try:
            executor.submit(save).result()
        except KeyboardInterrupt:
            executor.terminate_workers()  # type: ignore[attr-defined]


if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.default_int_handler)
    globals()[sys.argv[3]]()
