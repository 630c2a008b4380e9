"""Checks the keys of a request."""

from __future__ import annotations

from _operator import _compare_digest  # Same as `hmac.compare_digest`, but without loading OpenSSL.
from typing import Literal

from zhit._wire.keys import Request
from zhit._wire.messages import ANY_KEY

_TYPES = {
    "do": str,
    "method": str,
    "name": str,
    "object": int,
    "args": list,
    "kwargs": dict,
    "key": str,
    "handles": list,
    "accept": list,
    "names": list,
}
_REFUSED = {
    "error": "only a reply may have the key error",  # In a message with this key, invalid markers were silently decoded as None.
    "of": "only a call inside the request all may have the key of; write object",
}
_EXPECTED = {**_TYPES, **dict.fromkeys(_REFUSED)}


def check_types(request: Request) -> None:
    for key, value in request.items():
        if key in _EXPECTED and type(value) is not _EXPECTED[key]:
            refusal = next((text for name, text in _REFUSED.items() if name in request), None)
            raise ValueError(f"cannot read the request: {refusal or f'{key} must be {_TYPES[key].__name__}, not {type(value).__name__}'}")


def check_key(sent: object, key: str | None) -> None:
    if key is None:
        raise ValueError("cannot use pickle: the server does not allow it; add --pickle to zhit.host, or remove pickle=True from the Pool")
    if key != ANY_KEY and not (type(sent) is str and sent.isascii() and _compare_digest(sent, key)):
        raise ValueError("cannot use pickle: this pool allows it only for the processes that started it")


def required(request: Request, key: Literal["method", "name"]) -> str:
    if key not in request:
        raise ValueError(f"cannot read the request: it needs the key {key}")
    return request[key]
