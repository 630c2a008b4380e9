"""Renders a page of an uploaded PDF file. pdfium allows one job in a process, and a bad file can crash it, or take it over.

pip install flask gunicorn pypdfium2 pillow
gunicorn -w 4 app:app
curl --data-binary @some.pdf -o first.png http://127.0.0.1:8000/render/0
"""

import io

import pypdfium2 as pdfium
import zhit
from flask import Flask, request
from PIL import Image


class Pdf:
    @classmethod
    def preload(cls):
        Image.preinit()  # Otherwise each page would import the formats of Pillow.

    def __init__(self, data: bytes):
        self.doc = pdfium.PdfDocument(data)

    def render(self, page: int) -> bytes:
        png = io.BytesIO()
        self.doc[page].render().to_pil().save(png, "PNG")
        return png.getvalue()

    def close(self):
        self.doc.close()


# All processes of gunicorn share these two servers. Each upload gets a new one, which is a copy of a process that has done the imports.
# On macOS and Windows, leave out the last four arguments.
sandbox = zhit.Sandbox(types=[pdfium.PdfiumError])  # pdfium gets none of the application's files and variables, and no network.
pdfs = zhit.Pool(Pdf, processes=2, timeout=10, start_wait=20, kill_memory="500MiB", sandbox=sandbox, preload=True, max_hits=1)
app = Flask(__name__)
app.register_error_handler(pdfium.PdfiumError, lambda error: (f"{error}\n", 400))
app.register_error_handler(zhit.Lost, lambda _: ("pdfium has crashed, or needs too much memory.\n", 502))
app.register_error_handler(zhit.Busy, lambda _: ("Please try again later.\n", 503))
app.register_error_handler(zhit.Timeout, lambda _: ("This page takes too long.\n", 504))


@app.post("/render/<int:page>")
def render(page: int):
    with pdfs.open(request.get_data()) as doc:
        return doc.render(page), {"Content-Type": "image/png"}
