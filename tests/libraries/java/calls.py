"""Pages in Java call a real Python class (Calls.java) and a real C server (Methods.java), in a German locale."""
# needs: java javac cc

import sys
from pathlib import Path

from support import JAVAC, LIBRARIES, ROOT, Site, equal

STORE = """
import array, collections
from sample import Point
from shop import Shop

Size = collections.namedtuple("Size", "width height")


class Store(Shop):
    whole_uploads = 0

    def upload(self, stream):
        length = len(stream.read())
        Store.whole_uploads += 1
        return length

    def uploads(self):
        return Store.whole_uploads

    def numbers(self, typecode, items):
        return array.array(typecode, items)

    def lines(self):
        yield "a"
        return 7

    def shapes(self):
        return Point(1, [2, 3]), Size(4, 5)
"""

# The other sources must compile for Java 11, which has no records.
RECORDS = """
import java.util.List;
import java.util.Map;

class Records {
    private record Solution(int status, double profit) { }
    private record Point(List<Integer> y, int x) { }
    private record Size(int width, int height) { }
    private record Shapes(Point point, Size size) { }

    public static void main(String[] words) throws Exception {
        try (var hit = Zhit.connect(words[0])) {
            Calls.equal(hit.call(Solution.class, "echo", List.of(5, 1.5)), new Solution(5, 1.5));
            Calls.equal(hit.call(Size.class, "echo", Map.of("height", 2, "width", 1)), new Size(1, 2));
            Calls.equal(hit.call(Shapes.class, "shapes"), new Shapes(new Point(List.of(2, 3), 1), new Size(4, 5)));
            var shapes = new Shapes(new Point(List.of(2), 1), null);
            Calls.equal(hit.call(Shapes.class, "echo", shapes), shapes);
            Calls.equal(hit.call("echo", new short[5000]) instanceof List, true);
            Calls.fails(ClassCastException.class, "in item status", () -> hit.call(Solution.class, "echo", List.of(1.5, 5)));
            Calls.fails(ClassCastException.class, "has 3 items", () -> hit.call(Solution.class, "echo", List.of(1, 2, 3)));
            Calls.fails(ClassCastException.class, "no field height", () -> hit.call(Size.class, "echo", Map.of("width", 1)));
        }
        Calls.main(words);
    }
}
"""

with Site() as site:
    site.write("store.py", STORE)
    folders = [site.folder, ROOT / "python", LIBRARIES / "conformance/drivers/python-class", ROOT / "tests/libraries/conformance/classes"]
    host = [sys.executable, "-m", "zhit.host", "store:Store"]
    site.worker("--pool", "class", "--processes", "1", "--server", "--", *host, env={"PYTHONPATH": ":".join(map(str, folders))})
    site.worker("--pool", "c", "--slots", "1", "--server", "--", LIBRARIES / "conformance/drivers/c-methods/start")
    busy = site.listener("--pool", "none", "--wait", "1ms", address="busy.sock")
    here = Path(__file__).resolve().parent
    sources = [LIBRARIES / "java/Zhit.java", here / "Calls.java", here / "Methods.java", site.write("Records.java", RECORDS)]
    site.run(*JAVAC, "-encoding", "UTF-8", "-d", ".", *sources)
    java = ["java", "-Xmx32m", "-Duser.language=de", "-Duser.country=DE", "-cp", "."]
    equal(site.run(*java, "Records", site.listener("--pool", "class", "--wait", "30s"), busy), "done\n")
    equal(site.run(*java, "Methods", site.listener("--pool", "c", "--wait", "30s", address="c.sock")), "done\n")
