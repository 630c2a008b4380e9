"""Classes whose work shows in the file `ledger`, for the tests of how the Node and Java clients close."""

from __future__ import annotations


def _note(event: str) -> None:
    with open("ledger", "a", encoding="utf-8") as ledger:
        print(event, file=ledger)


class Payments:
    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        _note("rollback" if kind else "commit")

    def pay(self) -> None:
        _note("pay")


class Report:
    def add(self) -> None:
        pass

    def close(self) -> None:
        raise OSError("the disk is full")
