"""Serializes the arguments of `setup` for the servers."""

from __future__ import annotations

import base64
from typing import Any

from zhit._wire import pickles
from zhit._wire.messages import to_base64, unpack
from zhit._wire.senders import Sender


def checked(setup_args: object) -> tuple[Any, ...]:
    if not isinstance(setup_args, (tuple, list)):
        raise TypeError(f"cannot use setup_args of the type {type(setup_args).__name__}: write a tuple, such as ('model.onnx',)")
    return tuple(setup_args)


def pack(arguments: tuple[Any, ...], sender: Sender) -> str:
    return to_base64(pickles.pack_result({}, arguments, lambda _: None, may_pickle=True, sender=sender)).decode()


def load(packed: str) -> tuple[Any, ...]:
    arguments: tuple[Any, ...] = unpack(base64.b64decode(packed), load=pickles.load)["value"]
    return arguments
