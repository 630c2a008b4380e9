"""Crashes a server in each kind of call, and checks that the error names that call."""

import zhit
from engine import Engine, convert


def check(name, function):
    try:
        function()
    except zhit.Lost as error:
        assert f"during {name}, the server" in str(error), error
    else:
        raise AssertionError(name)


def page(use, *args):
    with pool.open(*args) as engine:
        use(engine)


with zhit.Pool(Engine, processes=1) as pool:
    assert pool.call("command")[2] == "zhit=engine:Engine"
    check("__init__", lambda: page(id, True))
    check("size", lambda: page(lambda engine: engine.size))
    check("next(rows)", lambda: page(lambda engine: list(engine.rows())))
with zhit.Executor(1) as executor:
    check("convert", executor.submit(convert, 1).result)
    check("convert", lambda: list(executor.map(convert, range(4), chunksize=4)))
