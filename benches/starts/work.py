"""The jobs. Each new process imports this module, so it imports nothing that they do not need."""

from __future__ import annotations

import importlib
import os

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def job(*modules: str) -> int:
    for module in modules:
        importlib.import_module(module)
    return os.getpid()


def render(data: bytes) -> int:
    importlib.import_module("pool.library").Library(data).render(1.0)
    return os.getpid()


class Model:
    array: Any
    loader = 0  # The process that has made the array.

    @classmethod
    def preload(cls, size: int = 0) -> None:
        if size and not cls.loader:
            cls.array, cls.loader = importlib.import_module("numpy").ones(size, "uint8"), os.getpid()

    setup = preload  # For a pool without preload.

    @classmethod
    def read(cls) -> tuple[int, int]:
        cls.array.max()
        return cls.loader, os.getpid()

    def use(self, *modules: str) -> int:
        return job(*modules)

    def end(self, signal: int) -> None:
        os.kill(os.getpid(), signal)
