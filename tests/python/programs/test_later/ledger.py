"""A class whose Hit is one transaction in SQLite."""

import logging
import os
import sqlite3
import time
import warnings

import zhit


class SoldOut(LookupError):
    def __len__(self):
        """Makes it false, like an exception that lists no details."""
        return 0


class Cart:
    def __init__(self, database):
        self.database, self.total = database, 0

    def put(self, name, count=1, price=0):
        self.database.execute("insert into sales values (?)", [name])
        self.total += count * price
        return self.total

    def __del__(self):
        with open("events", "a") as file:
            file.write("destroyed\n")


class Shop:
    handles = (Cart,)

    def __init__(self, mood=""):
        if mood == "closed":
            raise PermissionError("closed today")
        self.mood, self.memory = mood, bytearray(100_000)

    def __enter__(self):
        self.database = sqlite3.connect("sales.db")
        self.database.execute("create table if not exists sales (name)")

    def __exit__(self, kind, error, traceback):
        if kind is None and self.mood != "bankrupt":
            self.database.commit()
        self.database.close()
        with open("events", "a") as file:
            file.write(f"exit {kind and kind.__name__}\n")
        if self.mood == "bankrupt":
            raise OverflowError("no money")

    def cart(self):
        return Cart(self.database)

    def carts(self):
        return [self.cart()]

    def totals(self, carts):
        return [cart.total for cart in carts["mine"]]

    def echo(self, value):
        return value

    def fill(self, byte):
        self.memory[:] = bytes([byte]) * len(self.memory)
        return self.memory

    def words(self, is_nested=False):
        words = (word for word in "ab")
        return [words] if is_nested else words

    def sell_out(self):
        raise SoldOut("tea")

    def speak(self, text):
        logging.getLogger("shop").warning(text)
        warnings.warn(text, stacklevel=1)

    def crash(self):
        os.abort()

    def dawdle(self):
        """Returns normally once the caller has given up, without telling the server that it has noticed."""
        open("dawdling", "w").close()
        while not zhit.server.thread.connection.is_cancelled():
            time.sleep(0.01)
