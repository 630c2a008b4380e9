# The memory that a server shares with its worker. src/worker/process/memory.rs and calls.rs define its layout.

from __future__ import annotations

import contextlib
import mmap
import select
import sys
from collections.abc import Callable
from typing import Any

# Sizes and offsets in 64-bit words. The first page belongs to the process, and each slot has one of the others.
_PAGE_WORDS, _CALLS, _PYTHON_VERSION, _THREAD = 600, 3, 14, 511
_LOANS = 1  # The worker lends only to a server with its own version of loans.
# The calls follow the pages: first each method's totals and name, and then each slot's most recent calls.
_ROWS_MAX, _ROW_WORDS, _NAME_WORDS, _CALLS_KEPT, _CALL_WORDS, _RUNNING, _LAST = 1024, 3, 16, 64, 25, 1, 2
_NAMES = 1 + _ROWS_MAX * _ROW_WORDS
_TOTALS_WORDS, _SLOT_WORDS = _NAMES + _ROWS_MAX * _NAME_WORDS, _LAST + _CALLS_KEPT * _CALL_WORDS
_IN_ORDER = 5  # __ATOMIC_SEQ_CST


class _Shared:
    """Maps the memory, and changes its words atomically through libatomic. Without that library, this server takes no loans."""

    def __init__(self) -> None:
        self.words = memoryview(b"").cast("Q")
        self.calls_at = 0  # Also the end of the pages.
        self.takes_loans = False
        self.confirmation = b""  # A frame that follows each reply over a lent connection.
        self.swap: Any = None
        self._rows: dict[bytes, int] = {}  # The address of each method's totals.

    def load_atomics(self) -> None:
        """A template calls this, so that its copies need not."""
        if self.swap or sys.maxsize < 1 << 32:  # A 32-bit process would write a word in two halves.
            return
        with contextlib.suppress(ImportError, OSError, AttributeError):
            import ctypes

            library, address, word, order = ctypes.PyDLL("libatomic.so.1"), ctypes.c_void_p, ctypes.c_uint64, ctypes.c_int
            self._add, swap = library["__atomic_fetch_add_8"], library["__atomic_compare_exchange_8"]
            self._add.argtypes, self._add.restype = (address, word, order), word
            swap.argtypes, swap.restype = (address, address, word, order, order), ctypes.c_bool
            self.swap, self.new_word, self._address_of = swap, word * 1, ctypes.addressof

    def attach(self, file: int, has_one_slot: bool) -> None:
        """Takes loans only if no other Hit can hold the GIL. The worker cannot take a connection back from a thread that waits for the GIL
        between two requests, so a missed deadline would end the whole Hit."""
        try:
            self.mapping = mmap.mmap(file, 0)
        except OSError:
            return
        self.words = memoryview(self.mapping).cast("Q")
        self.calls_at = self.words[_CALLS] // 8
        if has_one_slot or not getattr(sys, "_is_gil_enabled", lambda: True)():
            self.load_atomics()
            if self.swap:
                self.address: int = self._address_of(self.new_word.from_buffer(self.mapping))
                patched = getattr(sys.modules.get("gevent.monkey"), "saved", {}).get("select", {})
                self.new_poll: Callable[[], Any] = patched.get("poll") or select.poll  # gevent's would run greenlets between requests.
                self.takes_loans, self.words[_PYTHON_VERSION] = True, _LOANS

    def count_call(self, slot_at: int, stamp: int, micros: int) -> None:
        """Adds a call that has bypassed the worker to its method's totals. python/zhit/_serve/naming.py has stored its names."""
        start = (slot_at + _LAST + stamp % _CALLS_KEPT * _CALL_WORDS + 1) * 8
        end = start + _NAME_WORDS * 8
        name = self.mapping[start:end]
        if name[0] and not name[-1]:  # The last byte marks the request `all`, whose calls the worker counts.
            row = self._rows.get(name) or self._add_row(name)
            if self.mapping[end]:  # The name of an exception.
                self._add(row + 16, 1, _IN_ORDER)
            self._add(row + 8, micros, _IN_ORDER)
            self._add(row, 1, _IN_ORDER)

    def _add_row(self, name: bytes) -> int:
        number: int = min(self._add(self.address + self.calls_at * 8, 1, _IN_ORDER), _ROWS_MAX - 1)
        row, start = self.address + (self.calls_at + 1 + number * _ROW_WORDS) * 8, (self.calls_at + _NAMES + number * _NAME_WORDS) * 8
        if number < _ROWS_MAX - 1:
            self._rows[name] = row
        else:
            name = b"(other)"
        self.mapping[start : start + len(name)] = name
        return row


_shared = _Shared()
