# The functions that user code calls to reach its caller or the worker.

from __future__ import annotations

import contextlib
import os
import struct
import threading

from .connection import _Connection
from .memory import _PAGE_WORDS, _THREAD, _shared
from .replies import _encode, frame
from .state import _LOANS_AT, _MEMORY_MARK, _RETIRES_AT, _memory, _process, _retirement, thread


def progress(done: int, total: int = 0, text: str = "") -> None:
    """Reports the progress of the running request to the caller. A `total` of 0 means unknown. Use this on the thread of `call`."""
    if not (0 <= done < 1 << 64 and 0 <= total < 1 << 64):
        raise ValueError(f"cannot report the progress {done} of {total}: both numbers must be from 0 to 2**64 - 1")
    if thread.caller:
        thread.caller.report(done, total, text)
        return
    connection = _connection_of("progress")
    if connection.is_answering and connection.owner == _process:
        connection.write(frame(b"P", struct.pack(">QQ", int(done), int(total)) + _encode(text)))
        connection.flush()


def cancelled() -> bool:
    """Returns whether the caller has cancelled the running request or disconnected, or the deadline has passed. If so, return from `call`
    soon: any reply becomes an error with code 125. Use this on the thread of `call`. With `stream=True`, read the request first."""
    if thread.caller:
        return bool(thread.caller.is_cancelled())
    connection = _connection_of("cancelled")
    connection.may_be_cut = connection.may_be_cut or connection.is_cancelled()
    return connection.may_be_cut


def label() -> str:
    """Returns the label that the caller gave its Hit, such as a URL path or a request ID. The result is empty if there is no label, or if
    this thread is not serving a Hit."""
    if thread.caller:
        return str(getattr(thread.caller, "label", None) or "")
    return thread.connection.label if thread.connection else ""


def retire() -> bool:
    """Asks zhit to replace this process, for example because one of its subprocesses died. Open Hits finish, but no new ones arrive.
    Returns false if no worker started this process, since nothing would replace it. Any thread may call this."""
    if _retirement and not thread.caller:
        _retirement.set()
        return True
    if _memory is None or thread.caller:
        return False
    os.pwrite(_memory, struct.pack("=Q", 1), _RETIRES_AT)
    return True


def _find_memory() -> int | None:
    """Returns a descriptor of the memory that the worker shares with this process, and tells the worker that zhit is imported here."""
    with contextlib.suppress(OSError, ValueError, AttributeError):
        if os.pread(file := int(os.environ.get("ZHIT_LEND", "")), len(_MEMORY_MARK), 0) == _MEMORY_MARK:
            if not any(os.pread(file, 8, _LOANS_AT)):
                os.pwrite(file, b"\xff" * 8, _LOANS_AT)
            return file
    return None


def _announce_thread(slot: str) -> None:
    """Tells the worker which thread serves a slot such as "w1/3", so that a report can point to its stack."""
    number = slot.partition("/")[2]
    if number.isdecimal() and 0 < (page := int(number) * _PAGE_WORDS) < _shared.calls_at:
        _shared.words[page + _THREAD] = threading.get_ident()


def _connection_of(function: str) -> _Connection:
    if not thread.connection:
        raise RuntimeError(f"cannot call {function}() here: this thread serves no request; call it on the thread of `call`")
    return thread.connection
