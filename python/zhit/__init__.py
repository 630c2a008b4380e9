"""zhit reserves one thread of a server for a whole unit of work, a *Hit*, such as a web page.

A page opens a Hit, and all its requests run on the same thread:

    with zhit.Hit("tcl.sock") as hit:
        hit.ask("set x 20")

`zhit.AsyncHit` does the same for asyncio. `zhit.serve` is the other end: a server with a thread for each Hit. `python -m zhit` runs the
program `zhit`."""

from zhit.client import AsyncHit, Busy, Error, Failed, Hit, Lost
from zhit.server import ask_all_servers, cancelled, program, progress, serve

__all__ = ["AsyncHit", "Busy", "Error", "Failed", "Hit", "Lost", "ask_all_servers", "cancelled", "program", "progress", "serve"]
