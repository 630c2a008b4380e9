"""The suite for calls finds faults in the Node client and in the server's class."""

import shutil
import sys

import pytest
from support import LIBRARIES, ROOT

pytestmark = [pytest.mark.release, pytest.mark.needs("node")]

CLIENT = ("calls-client", "node-calls", "node/zhit.mjs")
SERVER = ("calls-server", "python-class", "conformance/drivers/python-class/sample.py")
FAULTS = [
    (CLIENT, "looks like a marker", 'return "$" in value ?', "return false ?"),
    (CLIENT, "Floats stay floats", "number.toExponential()", "`${number}`"),
    (CLIENT, "Floats stay floats", 'return "-0.0"', 'return "0.0"'),
    (CLIENT, "Integers beyond", "return minus ?", "return false ?"),
    (CLIENT, "A handle", "{ method, object: number }", "{ method, object: number + 1 }"),
    (CLIENT, "travel as buffers", '&& "ndarray",', "&& false,"),
    (CLIENT, "A generator", 'pieces && "pieces"', 'this.hasTypedArrays && "pieces"'),
    (SERVER, "public methods", "def digest(", "def _digest("),
    (SERVER, "comes back in pieces", "yield piece.upper()", "yield piece"),
    (SERVER, "its traceback", "raise IndexError(f", "raise KeyError(f"),
    (SERVER, "A generator", "yield from range(end)", "yield from map(float, range(end))"),
]


@pytest.mark.parametrize(("target", "conversation", "right", "wrong"), FAULTS, ids=[f"{fault[1]}: {fault[2]}" for fault in FAULTS])
def test_one_changed_line_fails_its_conversation(site, target, conversation, right, wrong):
    role, driver, file = target
    (site.folder / "python").symlink_to(ROOT / "python")
    for name in ("conformance", "node"):
        shutil.copytree(LIBRARIES / name, site.folder / "libraries" / name)
    source = (LIBRARIES / file).read_text(encoding="utf-8")
    assert source.count(right) == 1
    site.write(f"libraries/{file}", source.replace(right, wrong))
    start = f"libraries/conformance/drivers/{driver}/start"
    output = site.run(sys.executable, "libraries/conformance/run", role, "--only", conversation, "--", start, code=1)
    assert "1 failed" in output and "for 30 s" not in output and "has exited" not in output, output
