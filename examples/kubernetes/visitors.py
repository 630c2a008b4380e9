"""visitors.py browse|hold COUNT: the load of `check`. It runs beside app.py until its input ends, and prints a line for each page."""

import contextlib
import http.client
import json
import random
import sys
import threading
import time

import zhit

kind, count = sys.argv[1], int(sys.argv[2])
is_over, output = threading.Event(), threading.Lock()


def report(**page: object) -> None:
    with output:
        print(json.dumps(page), flush=True)


def get(path: str) -> tuple[http.client.HTTPResponse, str]:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", 8080, timeout=90)) as web:
        web.request("GET", path)
        reply = web.getresponse()
        return reply, reply.read().decode()


def compare() -> None:
    """Gets a page that app.py refuses without zhit. If this page is slow, the node is slow."""
    while not is_over.wait(0.3):
        began = time.monotonic()
        get("/nowhere")
        report(without_zhit=time.monotonic() - began)


def browse(seed: int) -> None:
    """Gets one page after the other. Both requests of a page must run in the same pod."""
    choose = random.Random(seed)
    while not is_over.wait(choose.random()):
        try:
            reply, text = get("/Asia/Tokyo?seconds=1")
        except (OSError, http.client.HTTPException) as error:
            report(error=repr(error))
            continue
        pods = {line.partition(" JST from ")[2] for line in text.splitlines()}
        if reply.status == 200 and len(pods) == 1 and "" not in pods:
            report(pod=pods.pop(), wait=int(reply.headers["Server-Timing"].partition("=")[2]) / 1000)
        else:
            report(error=text.strip())


def hold(_: int) -> None:
    """Waits for a slot, and keeps it."""
    with zhit.Hit("/run/pages/pages.sock", wait=600) as hit:
        report(pod=hit.ask("UTC").decode().split()[-1])
        while not is_over.wait(10):
            hit.ask("UTC")


for number in range(count):
    threading.Thread(target={"browse": browse, "hold": hold}[kind], args=[number]).start()
    time.sleep(0.3)  # A burst would overload a small node.
if kind == "hold":
    report(started=count)
else:
    threading.Thread(target=compare).start()
sys.stdin.read()
is_over.set()
