"""Calls a server of another release, and checks jobs, values, handles and exceptions."""

import contextlib
import io
import subprocess
import sys

import zhit
from lib import Color, Lib, Meters, Point, Refusal, ServerTraceback, Tally
from support import equal, raises

address, own, other = sys.argv[1:]
with zhit.Pool(Lib, address=address, pickle=True, slots=1) as pool:
    items = [*range(10), *([n] * n for n in range(10)), Point(1), bytes(100_000), None]
    equal(list(pool.map(Lib.echo, items, chunksize=3)), items)
    equal([future.result() for future in [pool.submit(Lib.echo, value=item) for item in items]], items)
    equal(type(pool.submit(Lib.refuse).exception()), Refusal)
    equal([type(each) for each in pool.map(Lib.save, range(4), return_exceptions=True, chunksize=3)], [AttributeError] * 4)
with zhit.Pool(Lib, address=address, pickle=True).open() as lib:
    assert zhit.__file__.startswith(own) and lib.home().startswith(other)
    length, tally = Meters(2), Tally("aab")
    length.unit = tally.unit = "m"
    values = [Color.RED, length, tally, Point(1), bytes(100_000)]
    *copies, error = lib.echo([*values, Refusal(7, Color.RED)])
    equal([(type(copy), copy) for copy in copies], [(type(value), value) for value in values])
    equal([copies[1].unit, copies[2].unit, type(error), str(error), error.color], ["m", "m", Refusal, "page 7", Color.RED])
    equal(lib.echo(lib.parts())[0].size(), 3)
    equal(type(lib.answers()), zhit.Answers)
    with contextlib.redirect_stderr(io.StringIO()) as stderr:
        equal([lib.save(file := io.BytesIO()), file.getvalue()], [5, b"saved"])
    equal(stderr.getvalue(), "")

    class OnlyHere:
        pass

    part = lib.parts()[0]
    equal([len(part), part == lib.parts()[0], part != 1, part == "x"], [3, True, True, "a rule"])
    equal([part == map(str, []), part == OnlyHere()], [False, False])

    with raises(Refusal, "page 7") as caught:
        lib.refuse()
    equal([caught[0].color, type(caught[0].__cause__)], [Color.RED, ServerTraceback])
    assert other not in str(caught[0].__cause__), "the traceback begins in zhit"
    with raises(zhit.Raised, "GlpkError: no basis"):
        lib.native()
    with raises(TypeError, "convert it to a list") as caught:
        lib.lazy()
    equal(type(caught[0]).__name__, "_Refused")

    # A process that has not imported zhit opens what the other release has stored.
    show = "import pickle, sys; print(*(type(item).__name__ for item in pickle.load(sys.stdin.buffer)))"
    equal(subprocess.check_output([sys.executable, "-c", show], input=lib.stored()), b"Raised ServerTraceback Answers\n")
