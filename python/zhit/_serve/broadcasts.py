"""Answers `ask_all` and `zhit broadcast --call`, which need no instance."""

from __future__ import annotations

import binascii

from zhit import _warning
from zhit._serve import annotated, breakpoints, refusals
from zhit._serve.handles import refuse_async
from zhit._serve.replies import JSON, MARKERS, METHOD_HAS_RUN, PICKLE, pack_result, with_members
from zhit._serve.requests import check_key, check_types, required
from zhit._wire import classes, pickles
from zhit._wire.factories import Target
from zhit._wire.failures import pack_error
from zhit._wire.keys import Reply, Request
from zhit._wire.messages import Packed, decode, pack, read, to_base64
from zhit.server import _exit_if_child


def call_classmethod(cls: Target, source: bytes, key: str | None = None) -> bytes:
    """Answers a broadcast. Both the request and the reply are Base64-encoded."""
    form = JSON
    try:
        request, buffers = read(_from_base64(source))
        if "key" in request:
            check_key(request.pop("key"), key)
            form = MARKERS if "markers" in request else PICKLE
        check_types(decode(request, buffers, load=None if form == JSON else pickles.load))
        if request.get("do") == "list":
            return to_base64(_list_classmethods(cls, request))
        classes.check_classmethod(cls, name := required(request, "method"))
        value = getattr(cls, name)(*request.get("args", ()), **request.get("kwargs", {}))
        _warning.raise_pending()
        convert = with_members if "members" in request.get("accept", ()) and form != PICKLE else None
        return to_base64(pack_result({}, value, refuse_async, form, METHOD_HAS_RUN, convert))
    except KeyboardInterrupt:
        raise
    except BaseException as error:  # noqa: BLE001 - sent to the caller
        _exit_if_child(error)
        refusals.explain(error)
        return to_base64(pack_error(breakpoints.explained(error), may_pickle=form == PICKLE))


def _list_classmethods(cls: Target, request: Request) -> Packed:
    reply: Reply = {"value": classes.broadcast_signatures(cls)}
    if isinstance(cls, type) and "types" in request.get("accept", ()):
        reply["types"] = annotated.describe(cls, "docs" in request["accept"])
    return pack(reply)


def _from_base64(request: bytes) -> bytes:
    try:
        return binascii.a2b_base64(request)
    except ValueError:
        raise ValueError("cannot read the broadcast: it is not Base64; use Pool.ask_all or zhit broadcast --call") from None
