"""The classes that the callers use. They append whatever runs to the file `ledger`, under the label of its Hit."""

import os
import signal
import time

import zhit


class Receipt:
    """Callers get a handle for it."""


class Plain:
    handles = (Receipt,)

    def __init__(self):
        self._label = zhit.label()
        self._has_work = False

    def _note(self, event):
        with open("ledger", "a", encoding="utf-8") as file:
            file.write(f"{self._label} {event}\n")

    def pay(self):
        self._has_work = True
        self._note("pay")

    def receipt(self):
        return Receipt()

    def fail(self):
        raise KeyError("no such account")

    def hang(self):
        while not zhit.cancelled():
            zhit.progress(0)
            time.sleep(0.01)

    def crash(self):
        os.kill(os.getpid(), signal.SIGKILL)


class Bank(Plain):
    def __enter__(self):
        return self

    def __exit__(self, kind, error, traceback):
        if error is None:
            self._note("commit")
        elif self._has_work:
            self._note("rollback")


class FullBank(Bank):
    def __exit__(self, kind, error, traceback):
        super().__exit__(kind, error, traceback)
        if error is None:
            raise OSError("the disk is full")


class FullFile(Plain):
    def close(self):
        if self._has_work:
            self._note("close")
            raise OSError("the disk is full")
