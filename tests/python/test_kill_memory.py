"""`kill_memory`: a small PNG of a huge image fails its own page or job. Without the limit, it takes about 1 GiB."""

import contextlib
import http.client
import socket
import struct
import sys
import zlib
from concurrent.futures import ThreadPoolExecutor

import pytest
import zhit
from pools import User, pool_of
from support import PATIENCE, equal, raises

LIMIT = "150MiB"
OTHERS = 1000

PICTURES = """
import io
from PIL import Image

Image.MAX_IMAGE_PIXELS = None

def width(png):
    return Image.open(io.BytesIO(png)).convert("RGBA").width

class Pictures:
    def width(self, png):
        return width(png)
"""

APP = f"""
import zhit
from flask import Flask, request

pictures = zhit.Pool("pictures:Pictures", processes=2, kill_memory={LIMIT!r}, wait={PATIENCE}, timeout={PATIENCE})
app = Flask(__name__)
app.register_error_handler(zhit.Lost, lambda error: (str(error), 502))

@app.post("/")
def width():
    with pictures.open() as picture:
        return str(picture.width(request.get_data()))
"""


def png(width, height):
    def chunk(kind, data):
        return struct.pack(">I", len(data)) + kind + data + struct.pack(">I", zlib.crc32(kind + data))

    rows = zlib.compress(bytes((1 + (width + 7) // 8) * height))
    return b"\x89PNG\r\n\x1a\n" + chunk(b"IHDR", struct.pack(">IIB4x", width, height, 1)) + chunk(b"IDAT", rows) + chunk(b"IEND", b"")


@pytest.fixture(scope="module")
def uploads():
    """The bomb is in the middle."""
    pictures = [png(width, 1) for width in range(1, OTHERS + 1)]
    return [*pictures[: OTHERS // 2], png(14_000, 14_000), *pictures[OTHERS // 2 :]]


def check_reason(reason, method):
    for part in (method, "memory", "kill_memory (150 MiB)"):
        assert part in reason, reason
    assert "--kill-memory" not in reason, reason


def test_a_bomb_behind_flask_fails_only_its_request(site, uploads):
    def post(body):
        with contextlib.closing(http.client.HTTPConnection(*listener.getsockname(), timeout=None)) as web:
            web.request("POST", "/", body)
            return (response := web.getresponse()).status, response.read().decode()

    site.write("pictures.py", PICTURES)
    site.write("app.py", APP)
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(4) as threads:
        command = ["-m", "gunicorn", "--threads", "4", "--timeout", "0", "--bind", f"fd://{listener.fileno()}", "app:app"]
        site.start(sys.executable, *command, env={"HOME": str(site.folder)}, pass_fds=[listener.fileno()])
        answers = list(threads.map(post, uploads))
    status, reason = answers.pop(OTHERS // 2)
    equal((status, answers), (502, [(200, str(width)) for width in range(1, OTHERS + 1)]))
    check_reason(reason, "width")


def test_a_bomb_fails_only_its_job(here, uploads):
    here.write("pictures.py", PICTURES)
    import pictures

    with zhit.Executor(2, kill_memory=LIMIT) as executor:
        futures = [executor.submit(pictures.width, upload) for upload in uploads]
    with raises(zhit.Lost) as caught:
        futures.pop(OTHERS // 2).result()
    check_reason(str(caught[0]), "width")
    equal([future.result() for future in futures], list(range(1, OTHERS + 1)))


def test_pools_with_different_limits_share_no_server(site):
    pools = [pool_of(site, f"'probe:Probe', pool='same', kill_memory={limit!r}") for limit in ("1GiB", "1GiB", "2GiB", None)]
    equal((pools[0] == pools[1], len(set(pools))), (True, 3))


def test_a_limit_below_the_size_after_setup_fails_the_start(site):
    assert "needs more memory than kill_memory" in User(site, "'probe:Probe', kill_memory='2MiB'")()


def test_an_invalid_limit_and_an_executor_without_the_program_are_refused(monkeypatch):
    with raises(ValueError, "cannot use kill_memory='much'"):
        zhit.Executor(kill_memory="much")
    monkeypatch.setenv("ZHIT_CHILD_SERVERS", "1")
    with raises(ValueError, "cannot use kill_memory without the program"):
        zhit.Executor(kill_memory=LIMIT)
