"""examples/charts: pages that draw at the same time get the same charts as alone, and a crash costs one page."""

import contextlib
import http.client
import json
import socket
from concurrent.futures import ThreadPoolExecutor

from fixtures import without_time_limit
from support import PATIENCE, ROOT, Site, cache, equal

FAULTS = """
import os

def line_or_crash(self, name, values, line=Chart.line):
    if name == "crash":
        os.kill(os.getpid(), 9)
    line(self, name, values)

Chart.line = line_or_crash
"""
CHARTS = [{"pears": [1, number, 2], "figs": [3, 3, 5]} for number in range(3)]


def post(lines):
    with contextlib.closing(http.client.HTTPConnection(*address, timeout=10 * PATIENCE)) as web:
        web.request("POST", "/chart", json.dumps(lines), {"Content-Type": "application/json"})
        response = web.getresponse()
        return response.status, response.read()


with Site() as site, socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(4) as threads:
    site.write(
        "app.py",
        (ROOT / "examples/charts/app.py").read_text().replace("timeout=10, start_wait=20", f"timeout={PATIENCE}, wait={10 * PATIENCE}")
        + FAULTS,
    )
    env = {"PYTHONPATH": str(ROOT / "python"), "MPLCONFIGDIR": str(cache("matplotlib"))}
    site.start("uvicorn", "--fd", str(listener.fileno()), "app:app", env=env, pass_fds=[listener.fileno()])
    address = listener.getsockname()
    listener.close()  # If uvicorn exits, `post` fails.
    with without_time_limit():  # Three processes import matplotlib, and the first one may build its cache of fonts.
        alone = list(map(post, CHARTS))
    equal([(status, png[1:4]) for status, png in alone], [(200, b"PNG")] * len(CHARTS))
    equal(len(set(alone)), len(CHARTS))
    crash, *together = threads.map(post, [{"crash": []}, *CHARTS, *CHARTS])
    equal(crash[0], 502)
    assert together == alone * 2, "the charts differ"
