"""Pages on .NET and mono call a real C server and a real Python class. Calls.cs has the cases that the conformance tests cannot show.

$STREAM_BYTES sets the size of the large stream."""
# needs: dotnet mono mcs cc

import os
import sys
from pathlib import Path

from support import LIBRARIES, ROOT, Site, equal, free_port

SOURCES = [LIBRARIES / "dotnet/Zhit.cs", *map(Path(__file__).resolve().with_name, ["Calls.cs", "Interfaces.cs"])]
DRIVERS = LIBRARIES / "conformance/drivers"
STREAM_BYTES = os.environ.get("STREAM_BYTES", "120000000")  # More than the page may keep in memory.
STREAM_SECONDS = 600

STORE = """
import decimal, time, zhit
from sample import Point, Sample


class Store(Sample):
    whole_streams = 0
    event = ""
    _arguments = "store"

    def __init__(self, name=""):
        self._name = name

    def __enter__(self):
        return self

    def __exit__(self, kind, error, traceback):
        if self._name == "full":
            raise OSError("disk full")
        Store.event = f"{self._name}: {error}"

    def last_event(self):
        return Store.event

    def digest(self, stream):
        text = super().digest(stream)
        Store.whole_streams += 1
        return text

    def digests(self):
        return Store.whole_streams

    def lines(self):
        try:
            yield from "ab"
            return 7
        finally:
            Store.event = "generator closed"

    def wait(self):
        zhit.progress(0)
        while not zhit.cancelled():
            time.sleep(0.001)

    def tiny(self):
        return decimal.Decimal("1e-40")

    def is_list(self, value):
        return isinstance(value, list)

    def joinWords(self, first, second="b", third="c"):
        return first + second + third

    def point(self):
        return Point(1, 2)
"""


def listen(pool: str, wait: str) -> str:
    return "tcp://" + site.listener("--pool", pool, "--wait", wait, address=f"127.0.0.1:{free_port()}")


with Site() as site:
    site.write("store.py", STORE)
    path = {"PYTHONPATH": f"{site.folder}:{ROOT / 'python'}:{DRIVERS / 'python-class'}"}
    server = site.run(DRIVERS / "c/build", DRIVERS / "c-methods/driver.c").strip()
    site.worker("--pool", "c", "--slots", "1", "--server", "--", server)
    site.worker("--pool", "python", "--slots", "1", "--server", "--", sys.executable, "-m", "zhit.host", "store:Store", env=path)
    native, python, busy = listen("c", "30s"), listen("python", "30s"), listen("none", "1ms")
    page = site.run(LIBRARIES / "dotnet/compile", "--cached", *SOURCES).strip()
    equal(site.run("mcs", "-define:ZHIT_NO_MAIN", "-out:calls.exe", *SOURCES), "")
    for program in (["dotnet", page], ["mono", "calls.exe"]):
        equal(site.run(*program, native, python, busy), "done\n")
        equal(site.run(*program, native, STREAM_BYTES, seconds=STREAM_SECONDS), "done\n")
    print(site.log("run"))
