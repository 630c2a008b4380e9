"""Breaks every module of the package on disk while a pool or executor is running, and then uses its features."""

import asyncio
import glob
import io
import sys

import lib
import zhit


async def call_async(pool):
    return await pool.call_async("run", "result = 1")


if __name__ == "__main__":
    user = eval(sys.argv[1])
    user.submit(*([lib.run] if hasattr(user, "shutdown") else ["run"]), "").result()
    for path in glob.glob("package/zhit/**/*.py", recursive=True):
        with open(path, "w") as file:
            file.write("raise SystemExit(f'{__name__} was imported after the upgrade')")
    zhit.Raised, zhit.Stream, zhit.Into, zhit.Sandbox, zhit.AsyncProxy  # noqa: B018
    if hasattr(user, "shutdown"):
        assert list(user.map(lambda number: [number], [1, 2], chunksize=2)) == [[1], [2]]
        assert type(user.submit(lib.run, "1 / 0").exception()) is ZeroDivisionError
        user.shutdown()
    else:
        with user.open() as page:
            page.log()
            page.copy(zhit.Stream(io.BytesIO(b"data")), zhit.Into(copy := io.BytesIO()))
            assert copy.getvalue() == b"data"
            assert "types" in page._caller.ask({"do": "list", "accept": ["types"]})
        assert isinstance(answers := user.ask_all("ask"), zhit.Answers) and list(answers.results.values()) == [1]
        assert asyncio.run(call_async(user)) == 1
        assert type(user.submit("run", "1 / 0").exception()) is ZeroDivisionError
        user.close()
