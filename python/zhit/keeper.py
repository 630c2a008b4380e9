"""The keeper's entry point. Keep this module's name, because processes that predate a package upgrade use it to start a keeper."""

from zhit._keeper.loop import main

__all__ = ["main"]
