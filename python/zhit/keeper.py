"""The program of the keeper. A process that has outlived an upgrade of the package also starts it by this name."""

from zhit._keeper.loop import main

__all__ = ["main"]
