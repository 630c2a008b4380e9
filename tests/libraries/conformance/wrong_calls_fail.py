"""The suite for calls finds faults: the client for Node and the class of the server fail it if one line is changed."""

# needs: node
# release: tests of the test tools

import shutil
import sys

from support import LIBRARIES, ROOT, Site, equal

CLIENT = ("calls-client", "node-calls", "node/zhit.mjs")
SERVER = ("calls-server", "python-class", "conformance/drivers/python-class/sample.py")
FAULTS = [
    (CLIENT, "looks like a marker", 'return "$" in value ?', "return false ?"),
    (CLIENT, "Floats stay floats", "number.toExponential()", "`${number}`"),
    (CLIENT, "Floats stay floats", 'return "-0.0"', 'return "0.0"'),
    (CLIENT, "Integers beyond", "return minus ?", "return false ?"),
    (CLIENT, "A handle", "{ method, object: number }", "{ method, object: number + 1 }"),
    (CLIENT, "travel as buffers", '? ["ndarray"] : []', "? [] : []"),
    (CLIENT, "A generator", '? ["ndarray"] : []', '? ["ndarray", "pieces"] : []'),
    (SERVER, "public methods", "def digest(", "def _digest("),
    (SERVER, "comes back in pieces", "yield piece.upper()", "yield piece"),
    (SERVER, "its traceback", "raise IndexError(f", "raise KeyError(f"),
    (SERVER, "A generator", "yield from range(end)", "yield from map(float, range(end))"),
]

with Site() as site:
    (site.folder / "python").symlink_to(ROOT / "python")
    for name in ("conformance", "node"):
        shutil.copytree(LIBRARIES / name, site.folder / "libraries" / name)
    for (role, driver, file), conversation, right, wrong in FAULTS:
        source = (LIBRARIES / file).read_text(encoding="utf-8")
        equal((right, source.count(right)), (right, 1))
        site.write(f"libraries/{file}", source.replace(right, wrong))
        start = f"libraries/conformance/drivers/{driver}/start"
        output = site.run(sys.executable, "libraries/conformance/run", role, "--only", conversation, "--", start, code=1)
        assert "1 failed" in output and "for 30 s" not in output and "has exited" not in output, output
