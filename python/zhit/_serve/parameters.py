"""Refuses a call whose caller was checked against a release with the parameters in another order."""

from __future__ import annotations

import functools

from zhit._wire import classes
from zhit._wire.keys import Request

REMEMBERED = 1000  # How many signatures are cached. Inspecting one takes longer than a whole call.


def refuse_moved(cls: type, request: Request) -> None:
    """The key `names` has the first parameters as the caller knows them. One that no longer exists was just renamed."""
    positional, keyword_only = _names_of(cls, request["method"])
    for place, name in enumerate(request["names"]):
        if name in positional and positional.index(name) != place:
            change = f"moved from position {place + 1} to {positional.index(name) + 1}"
        elif name in keyword_only and name not in request.get("kwargs", ()) and place < len(request.get("args", ())):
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
