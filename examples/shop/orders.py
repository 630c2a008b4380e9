"""The transaction that the clients' READMEs commit."""

import sqlite3


class Orders:
    def __enter__(self) -> "Orders":
        self._database = sqlite3.connect("orders.db")
        self._database.execute("CREATE TABLE IF NOT EXISTS orders (item TEXT, count INTEGER)")
        return self

    def add(self, item: str, count: int) -> None:
        self._database.execute("INSERT INTO orders VALUES (?, ?)", (item, count))

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        if error_type is None:
            self._database.commit()
        self._database.close()
