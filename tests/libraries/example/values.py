"""Values and exceptions of numpy, Pillow, pydantic and lxml arrive exactly, or are refused."""

import sys
import traceback
import tracemalloc

import numpy as np
import pydantic
from lxml import etree
from numpy._core._rational_tests import rational
from PIL import Image
from support import ROOT, equal, raises

sys.path.insert(0, str(ROOT / "python"))
import zhit
from zhit._wire import messages


class Person(pydantic.BaseModel):
    age: int


class Matrix:
    def __init__(self, array):
        self.array = array


class Echo:
    def echo(self, value):
        return value

    def run(self, code):
        return eval(code)


GRID = np.arange(12.0).reshape(3, 4)
RECORDS = np.array([(1, "ä", [2, 3])], [("a", ">i2"), ("b", "U3"), ("c", "f4", (2,))])
STAFF = np.array([(b"ann", b"swordfish", 30)], [("name", "S8"), ("password", "S16"), ("age", "i4")])[["name", "age"]]
ARRAYS = [GRID, GRID.T, GRID[::2, 1], GRID[:0], np.array(5), np.frombuffer(b"ab", "S1"), RECORDS, np.array(["2026-12-24"], "M8[D]")]
ARRAYS += [np.ones(99_999, bool), np.frombuffer(bytes(80_000), ">f8"), np.arange(90_000).reshape(300, 300).T]
NUMBERS = [np.float32(1.5), np.float64(2), np.bool_(True)]
LARGE = np.ones(20_000_000, "u1")

for may_pickle in False, True:
    with zhit.Pool(Echo, in_process=True, pickle=may_pickle).open() as page:
        for array in ARRAYS:
            (got,) = page.echo([array])
            equal((got.dtype, got.shape, got.tobytes()), (array.dtype, array.shape, array.tobytes()))
            assert got.flags.writeable and got.flags.c_contiguous and not np.shares_memory(got, array)
        equal([(type(got), got) for got in page.echo(NUMBERS)], [(type(number), number) for number in NUMBERS])
        for rows in STAFF, STAFF[0]:
            got = page.echo(rows)
            assert type(got) is type(rows) and got == rows and b"swordfish" not in got.tobytes()
        tracemalloc.start()
        assert page.run("{'large': LARGE}")["large"].shape == LARGE.shape and tracemalloc.get_traced_memory()[1] < 1.1 * LARGE.nbytes
        tracemalloc.stop()
        with raises(etree.XMLSyntaxError, "Premature end") as caught:
            page.run("etree.fromstring('<a>')")
        equal((type(caught[0]), caught[0].position), (etree.XMLSyntaxError, (1, 4)))
        assert "XMLSyntaxError" in "".join(traceback.format_exception(caught[0]))

with zhit.Pool(Echo, in_process=True).open() as page:
    equal((got := page.echo(np.array([1, 2], rational))).dtype, np.dtype(rational))
    equal((got.tolist(), page.echo(np.array([None, "a"])).tolist()), ([1, 2], [None, "a"]))
    assert page.echo(Matrix(GRID.T)).array.flags.f_contiguous and (page.echo(Matrix(GRID.T)).array == GRID.T).all()
    assert b"swordfish" not in page.echo(STAFF.view(np.recarray)).tobytes()
    equal(page.echo(np.ma.masked_array([1, 2], [0, 1])).tolist(), [1, None])
    picture = Image.effect_noise((300, 300), 50)
    equal((page.echo(picture), page.echo(Person(age=3))), (picture, Person(age=3)))
    with raises(pydantic.ValidationError, "valid integer") as caught:
        page.run("Person(age='old')")
    equal(caught[0].errors()[0]["loc"], ("age",))

with zhit.Pool(Echo, in_process=True, pickle=False).open() as page:
    for array, text in (np.array([None]), "tolist"), (np.array([1], rational), "extension"):
        with raises(TypeError, text):
            page.echo(array)
POINTERS = b'{"value":{"$":"ndarray","v":0,"dtype":"|O","shape":[1]},"buffers":[8]}\nAAAAAAAA'
for dtype, text in (b"|O", "holds references"), (b"<f4", "does not match"):
    with raises(ValueError, text):
        messages.unpack(POINTERS.replace(b"|O", dtype))
