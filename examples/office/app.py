"""A web page that converts an uploaded office document to PDF: gunicorn --threads 4 app:app"""

import zhit
from convert import offices
from flask import Flask, Response, request
from office import BadDocument, Office

FORM = """<!doctype html>
<title>Office to PDF</title>
<h1>Office to PDF</h1>
<form method="post" action="pdf" enctype="multipart/form-data">
  <input type="file" name="document" required> <button>Convert</button>
</form>
"""

app = Flask(__name__)
app.config["MAX_CONTENT_LENGTH"] = 20 << 20
app.register_error_handler(BadDocument, lambda _: ("LibreOffice cannot convert this file.\n", 400))
app.register_error_handler(zhit.Lost, lambda _: ("This file crashes LibreOffice, or needs too much memory.\n", 422))
app.register_error_handler(zhit.Timeout, lambda _: ("This file takes too long.\n", 422))
app.register_error_handler(zhit.Busy, lambda _: ("Please try again later.\n", 503))
offices.start()  # The first visitor need not wait for LibreOffice's start.


@app.get("/")
def form() -> str:
    return FORM


@app.post("/pdf")
def pdf() -> Response:
    return Response(offices.call(Office.pdf, request.files["document"].read()), mimetype="application/pdf")
