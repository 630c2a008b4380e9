"""Refuses a call whose caller was checked against a release with the parameters in another order."""

from __future__ import annotations

import functools

from zhit._wire import classes
from zhit._wire.keys import Request

REMEMBERED = 1000  # How many signatures are cached. Inspecting one takes longer than a whole call.


def refuse_moved(cls: type, request: Request) -> None:
    """The key `names` has the parameters as the caller knows them. One that no longer exists may just have been renamed."""
    positional, keyword_only = _names_of(cls, request["method"])
    if request["names"] == positional:
        return
    count, keywords = len(request.get("args", ())), request.get("kwargs", ())
    filled = {*range(count), *(place for place, name in enumerate(positional) if name in keywords)}
    for place, name in enumerate(request["names"]):
        if name in positional and (now := positional.index(name)) != place and filled & {place, now}:
            change = f"moved from position {place + 1} to {now + 1}"
        elif name in keyword_only and name not in keywords and place in filled:
            change = "become keyword-only"
        else:
            continue
        raise TypeError(f"cannot call {request['method']}: its parameter {name} has {change}; update the caller's interface")


@functools.lru_cache(REMEMBERED)
def _names_of(cls: type, method: str) -> tuple[list[str], list[str]]:
    """Uses the same signature as `list`, where the caller got its names, so a decorator's `__signature__` counts."""
    signature = classes.signature_of(cls, method) if hasattr(cls, method) else None
    parameters = signature.parameters.values() if signature else ()
    positional = [each.name for each in parameters if each.kind in (each.POSITIONAL_ONLY, each.POSITIONAL_OR_KEYWORD)]
    return positional, [each.name for each in parameters if each.kind == each.KEYWORD_ONLY]
