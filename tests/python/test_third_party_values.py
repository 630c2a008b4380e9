"""Values and exceptions of numpy, Pillow, pydantic and lxml arrive exactly, or are refused."""

import traceback
import tracemalloc

import numpy as np
import pydantic
import pytest
import zhit
from lxml import etree
from mypy.util import DecodeError
from numpy._core._rational_tests import rational
from PIL import Image
from support import equal_bytes, raises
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

with_and_without_pickle = pytest.mark.parametrize("page", [{"pickle": False}, {"pickle": True}], ids=["plain", "pickle"], indirect=True)


@pytest.fixture
def page(request):
    with zhit.Pool(Echo, in_process=True, **getattr(request, "param", {})).open() as opened:
        yield opened


@with_and_without_pickle
def test_an_array_arrives_as_a_writable_copy_with_its_type_and_shape(page):
    for array in ARRAYS:
        (got,) = page.echo([array])
        assert (got.dtype, got.shape) == (array.dtype, array.shape)
        equal_bytes(got.tobytes(), array.tobytes())
        assert got.flags.writeable and got.flags.c_contiguous and not np.shares_memory(got, array)


@with_and_without_pickle
def test_a_numpy_scalar_keeps_its_type(page):
    assert [(type(got), got) for got in page.echo(NUMBERS)] == [(type(number), number) for number in NUMBERS]


@with_and_without_pickle
def test_a_view_of_some_fields_does_not_leak_the_others(page):
    for rows in STAFF, STAFF[0]:
        got = page.echo(rows)
        assert type(got) is type(rows) and got == rows and b"swordfish" not in got.tobytes()


@with_and_without_pickle
def test_a_large_array_is_copied_only_once(request, page):
    tracemalloc.start()
    request.addfinalizer(tracemalloc.stop)
    assert page.run("{'large': LARGE}")["large"].shape == LARGE.shape and tracemalloc.get_traced_memory()[1] < 1.1 * LARGE.nbytes


@with_and_without_pickle
def test_an_exception_that_mypyc_has_compiled_keeps_its_class(page):
    """Such an exception has no `__dict__` until its first attribute is set."""
    with raises(DecodeError, "klingon") as caught:
        page.run("__import__('mypy.util').util.decode_python_encoding(b'# coding: klingon')")
    assert type(caught[0]) is DecodeError


@with_and_without_pickle
def test_an_lxml_error_keeps_its_class_and_position(page):
    with raises(etree.XMLSyntaxError, "Premature end") as caught:
        page.run("etree.fromstring('<a>')")
    assert (type(caught[0]), caught[0].position) == (etree.XMLSyntaxError, (1, 4))
    assert "XMLSyntaxError" in "".join(traceback.format_exception(caught[0]))


def test_arrays_of_objects_and_of_extension_types_travel_by_default(page):
    assert (got := page.echo(np.array([1, 2], rational))).dtype == np.dtype(rational)
    assert (got.tolist(), page.echo(np.array([None, "a"])).tolist()) == ([1, 2], [None, "a"])


def test_an_array_inside_an_object_keeps_its_order(page):
    assert page.echo(Matrix(GRID.T)).array.flags.f_contiguous and (page.echo(Matrix(GRID.T)).array == GRID.T).all()


def test_a_recarray_does_not_leak_hidden_fields(page):
    assert b"swordfish" not in page.echo(STAFF.view(np.recarray)).tobytes()


def test_a_masked_array_keeps_its_mask(page):
    assert page.echo(np.ma.masked_array([1, 2], [0, 1])).tolist() == [1, None]


def test_pictures_and_pydantic_models_come_back_equal(page):
    picture = Image.effect_noise((300, 300), 50)
    assert (page.echo(picture), page.echo(Person(age=3))) == (picture, Person(age=3))


def test_a_validation_error_keeps_its_details(page):
    with raises(pydantic.ValidationError, "valid integer") as caught:
        page.run("Person(age='old')")
    assert caught[0].errors()[0]["loc"] == ("age",)


@pytest.mark.parametrize("page", [{"pickle": False}], ids=["plain"], indirect=True)
def test_arrays_of_objects_and_of_extension_types_are_refused_without_pickle(page):
    for array, text in (np.array([None]), "tolist"), (np.array([1], rational), "extension"):
        with raises(TypeError, text):
            page.echo(array)


@pytest.mark.parametrize(("dtype", "text"), [(b"|O", "holds references"), (b"<f4", "does not match")])
def test_a_message_with_a_forged_dtype_is_refused(dtype, text):
    pointers = b'{"value":{"$":"ndarray","v":0,"dtype":"|O","shape":[1]},"buffers":[8]}\nAAAAAAAA'
    with raises(ValueError, text):
        messages.unpack(pointers.replace(b"|O", dtype))


class Settings(pydantic.BaseModel):
    password: str = "swordfish"


def test_str_without_pickle_does_not_show_a_models_fields():
    with zhit.Pool(Settings, in_process=True, pickle=False).open() as settings:
        assert f"{settings}" == str(settings) == "<Settings object>"
