"""A web page that counts the words of a text with the Tcl library, behind zhit: python3 examples/web/app.py SOCKET PORT"""
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

sys.path.append(str(Path(__file__).parents[2] / "libraries/python"))
from zhit import Busy, Failed, Hit, Lost

FORM = """<!doctype html><meta name="viewport" content="width=device-width"><title>How long is it?</title>
<style>body {font: 1rem/1.5 sans-serif; max-width: 40rem; margin: 2rem auto; padding: 0 1rem} textarea {width: 100%; height: 12rem}</style>
<h1>How long is it?</h1>
<textarea id="text">A Hit is a unit of work
that runs on one thread.</textarea>
<p><button onclick="fetch('/', {method: 'POST', body: text.value}).then(page => page.text()).then(reply => answer.textContent = reply)">Count</button>
<pre id="answer"></pre>"""

# The Tcl server stores all bytes after the 0 byte in $data. So a visitor's text never becomes part of a script.
STORE = b"set text [encoding convertfrom utf-8 $data]; string length $data\0"
WORDS = rb"regexp -all {\S+} $text"
LINES = rb"llength [split [string trimright $text \n] \n]"


class Page(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.answer(200, FORM, {"Content-Type": "text/html; charset=utf-8"})

    def do_POST(self):
        text = self.rfile.read(int(self.headers["Content-Length"] or 0))
        try:
            # One Hit for the whole page: all calls use the same interpreter, which keeps $text.
            with Hit(sys.argv[1], label=self.path.partition("?")[0]) as hit:
                size, words, lines = int(hit.ask(STORE + text)), int(hit.ask(WORDS)), int(hit.ask(LINES))
            page = 200, f"{size} bytes, {words} words, {lines} lines\n", {}
        except (Busy, OSError) as error:  # OSError: the listener, `zhit listen`, does not run.
            self.log_error("cannot count the text, nothing ran: %s", error)
            page = 503, "The server is busy. Please try again in a second.\n", {"Retry-After": "1"}
        except Failed as error:
            code, message = error.args  # Code 124: the call took longer than the listener's --timeout.
            page = 504 if code == 124 else 500, f"The server cannot count this text: {message}\n", {}
        except Lost as error:
            self.log_error("cannot count the text: %s", error)
            page = 502, "The server crashed while it counted. Please try again.\n", {}
        self.answer(*page)

    def answer(self, status, text, headers):
        body = text.encode()
        self.send_response(status)
        for name, value in {"Content-Length": len(body), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)


try:
    ThreadingHTTPServer(("127.0.0.1", int(sys.argv[2])), Page).serve_forever()
except KeyboardInterrupt:
    pass
