"""Warns once per class about copied results that refer to an object in the server.

Frozen (python/README.md): add no further cases. The exact way is to return plain values, or a handle."""

from __future__ import annotations

from zhit._caller.members import Method
from zhit._caller.proxies import Proxy
from zhit._caller.remotes import Remote
from zhit._warning import warn_once
from zhit._wire import strays
from zhit._wire.keys import Reply

_announced: set[str] = set()


def announce(reply: Reply, received: list[object]) -> None:
    """`received` lists the reply's handles and generators. The server itself reports results that refer to a copy of the instance."""
    names = list(reply.get("strays", ()))
    if handles := {id(each) for each in received if isinstance(each, Proxy)}:
        names += strays.find(reply.get("value"), handles, lambda item: issubclass(type(item), (Remote, Method)), _announced)
    for name in names:
        _announced.add(name)
        warn_once(
            "stray-copy",
            f"a {name.rpartition(':')[2]} arrived as a copy that refers to an object in the server, so changes to it do not reach "
            f"the server; to keep it there, add {name!r} to `handles` of the Pool",
        )
