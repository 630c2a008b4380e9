"""Returns each kind of value, and writes whatever it takes into a ledger. store.cpp has the same methods."""

import array
import dataclasses
import datetime
import enum

LEDGER = []


class Colour(enum.Enum):
    RED = 0
    GREEN = 1


class Rights(enum.Flag):
    READ = 1
    WRITE = 2
    DELETE = 4
    ALL = 7


@dataclasses.dataclass
class Line:
    name: str
    count: int
    image: bytes


class Cart:
    def __init__(self, count):
        self.count = count

    def __repr__(self):
        return f"Cart({self.count})"

    def add(self, number):
        self.count += number % 10
        return self.count


class Store:
    handles = (Cart,)

    def __init__(self):
        self.stock = []

    def __enter__(self):
        pass

    def __exit__(self, kind, error, traceback):
        LEDGER.append("rollback" if error else "commit")

    def ledger(self):
        entries, LEDGER[:] = LEDGER[:], []
        return entries

    def number(self, size):
        return size**7

    def real(self, size):
        return size / 4 if size else float("inf")

    def text(self, size):
        return '{"$":"bytes","v":0}é\n' * size * (4 if size > 200 else 1)

    def blob(self, size):
        return bytes([size % 256]) * size

    def numbers(self, size):
        """Changes the list that it returned before."""
        self.stock[:] = range(size)
        return self.stock

    def shorts(self, size):
        return array.array("H", range(size))

    def words(self, size):
        return [f"w{number}" for number in range(size)]

    def line(self, size):
        return Line("result", size, self.blob(size % 7))

    def lines(self, size):
        return [self.line(number) for number in range(size)]

    def colour(self, size):
        return Colour(size % 2)

    def rights(self, size):
        return Rights(size % 8)

    def maybe(self, size):
        return size if size % 2 else None

    def pair(self, size):
        return self.blob(size), datetime.timedelta(seconds=size)

    def prices(self, size):
        return {"$": size, "v": 0}

    def cart(self, size):
        return Cart(size)

    def carts(self, size):
        return [Cart(number) for number in range(size % 4)]

    def take(self, value):
        """Also changes its argument, which no other call may notice."""
        LEDGER.append(repr(value))
        if isinstance(value, list):
            value.reverse()
        return value

    def take_both(self, first, second):
        return self.take(first), self.take(second)

    def fail(self, size):
        raise LookupError(size)

    take_number = take_real = take_text = take_blob = take_numbers = take_shorts = take_words = take_line = take_lines = take
    take_colour = take_rights = take_maybe = take_pair = take_prices = take_cart = take_carts = take
