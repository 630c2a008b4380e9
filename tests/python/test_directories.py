"""Servers don't follow `os.chdir`, so a pool refuses an argument that names one file here and another there."""

import asyncio
import operator
import os
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import zhit
from support import Site

pytestmark = pytest.mark.modes("program", "children")

FILES = """
class Files:
    def take(self, *args, **kwargs):
        pass
    @classmethod
    def load(cls, path):
        pass
"""


@pytest.fixture(scope="module")
def pool(shared_here: Site) -> Iterator[Any]:
    shared_here.write("files.py", FILES)
    (other := shared_here.folder / "other").mkdir()
    for path in shared_here.folder / "both.txt", other / "both.txt", other / "new.txt":
        path.touch()
    (other / "files.py").symlink_to("../files.py")
    with zhit.Pool("files:Files", wait=60) as pool:
        yield pool


@pytest.fixture(autouse=True)
def restore(pool: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(".")


CALLS: dict[str, Callable[[Any], object]] = {
    "text": lambda pool: pool.call("take", 1, "both.txt"),
    "keyword": lambda pool: pool.call("take", path=Path("both.txt")),
    "asyncio": lambda pool: asyncio.run(pool.call_async("take", "both.txt")),
    "chunk": lambda pool: list(pool.map("take", ["word", "both.txt"], chunksize=2)),
    "ask_all": lambda pool: pool.ask_all("load", "both.txt"),
}


@pytest.mark.parametrize("call", CALLS)
def test_a_name_of_two_files_is_refused(pool: Any, call: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ZHIT_WARNINGS", "ignore:directory-left")
    os.chdir("other")
    with pytest.raises(ValueError, match=r"cannot pass 'both.txt'.*pass an absolute path"):
        CALLS[call](pool)


def test_a_change_inside_a_block_counts(pool: Any) -> None:
    with pool.open() as files:
        files.take("both.txt")
        os.chdir("other")
        with pytest.raises(ValueError, match="another file"):
            files.take("both.txt")
        files.take("a label")


def test_other_arguments_are_sent(pool: Any, capsys: pytest.CaptureFixture[str]) -> None:
    os.chdir("other")
    pool.call("take", "missing.txt", "new.txt", "files.py", os.path.abspath("both.txt"), ".", "", "a\0b", "\ud800", "x" * 300, "x" * 5000)
    assert capsys.readouterr().err == ""


class Lazy:
    """Like Django's `SimpleLazyObject`, it claims the class of its value, and is pickled as that value."""

    __class__ = str  # type: ignore[assignment]

    def __reduce_ex__(self, protocol: object) -> tuple[Any, ...]:
        return operator.add, ("lazy", " text")


def test_an_object_that_poses_as_text_is_still_sent(pool: Any) -> None:
    os.chdir("other")
    pool.call("take", Lazy())


def test_executors_and_named_pools_are_exempt() -> None:
    with zhit.Pool("files:Files", pool="named", wait=60) as named, zhit.Executor(1) as executor:
        executor.submit(len, "").result()
        os.chdir("other")
        named.call("take", "both.txt")
        assert executor.submit(len, "both.txt").result() == 8
