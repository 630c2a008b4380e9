"""Input for mypy, which must reject exactly the lines that have a comment."""

from collections.abc import AsyncIterator, Iterator
from typing import Any, Union

import zhit
from typing_extensions import assert_type


class Sheet:
    def text(self, line: int) -> str:
        return ""


class Pdf:
    handles = (Sheet,)

    def __init__(self, data: bytes, password: str = "") -> None: ...
    def render(self, page: int) -> bytes:
        return b""

    def sheet(self) -> Sheet:
        return Sheet()

    def words(self) -> Iterator[str]:
        yield ""

    @classmethod
    def count(cls, kind: str) -> int:
        return 0


pdfs = zhit.Pool(Pdf, processes=4)
with pdfs.open(b"", password="") as doc:
    assert_type(doc.render(page=3), bytes)
    assert_type(doc.sheet().text(1), str)
    doc.render(page="3")  # error
    doc.rendre(3)  # error
with pdfs.later(b"") as doc:
    png = doc.render(page=3)
    doc.render(page="3")  # error
assert_type(zhit.result(png), bytes)
pdfs.later("text")  # error
pdfs.open("text")  # error
pdfs.options(label="/").open()  # error
pdfs.open(b"").render(3)  # error
zhit.Pool(Pdf, processes="4")  # error
assert_type(pdfs.ask_all(Pdf.count, "fonts"), zhit.Answers[int])
pdfs.ask_all(Pdf.count, 1)  # error

assert_type(pdfs.call(Pdf.render, page=3), bytes)
assert_type(pdfs.submit(Pdf.render, 3).result(), bytes)
assert_type(pdfs.map(Pdf.render, range(3)), Iterator[bytes])
assert_type(pdfs.map(Pdf.render, range(3), return_exceptions=True), Iterator[Union[bytes, Exception]])
pdfs.call(Pdf.render, "3")  # error
pdfs.submit(Pdf.render)  # error

with zhit.Pool(Pdf) as started, started.open(b"") as doc:
    assert_type(doc, Pdf)
with zhit.Pool("pdf:Pdf").open(1, any=2) as unknown:
    assert_type(unknown, Any)


async def page() -> None:
    assert_type(await pdfs.call_async(Pdf.render, 3), bytes)
    await pdfs.call_async(Pdf.render, "3")  # error
    async with pdfs.open(b"") as doc:
        await doc.render(page=3)
        assert_type(await doc(Pdf.render, page=3), bytes)
        assert_type(await doc(Pdf.words), AsyncIterator[str])
        sheet = await doc(Pdf.sheet)
        assert_type(await doc(sheet.text, 1), str)
        await doc(Pdf.render, page="3")  # error
        await doc(Pdf.render)  # error
        await doc(sheet.text, "1")  # error
