"""The transaction that the clients' READMEs commit."""

from __future__ import annotations

import sqlite3


class Orders:
    def __enter__(self) -> None:
        self._database = sqlite3.connect("orders.db")
        self._database.execute("CREATE TABLE IF NOT EXISTS orders (item TEXT, count INTEGER)")

    def add(self, item: str, count: int) -> None:
        self._database.execute("INSERT INTO orders VALUES (?, ?)", (item, count))

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        if error_type is None:
            self._database.commit()
        self._database.close()
