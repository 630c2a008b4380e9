"""Pages in Java call a real Python class (Calls.java) and a real C server (Methods.java), in a German locale."""
# needs: javac cc

import contextlib
import json

import fixtures
from common import C_METHODS, Page, class_worker
from support import Site, equal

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

ORDERS = """
class Orders:
    outcomes = []

    def __enter__(self):
        return self

    def __exit__(self, kind, error, traceback):
        self.outcomes.append("rollback" if kind else "commit")

    def earlier(self):
        return self.outcomes

    def size(self, stream):
        return len(stream.read())
"""

# The requests of one page, and whether each reply has the key exit.
ASKING = [
    ('{"method":"missing","ask_exit":true}\n', False),  # It creates no instance.
    ('{"method":"earlier"}\n', False),
    ('{"method":"earlier","ask_exit":true}\n', True),
    ('{"method":"earlier"}\n', False),
    ('{"method":"size","ask_exit":true}\n', True),  # An error.
    ('{"method":"size"}\n', False),
    ('{"method":"size","args":[{"$":"stream","v":0}],"ask_exit":true}\nabc', True),
    ('{"method":"size","args":[{"$":"stream","v":0}]}\nabc', False),
    ("no JSON\n", False),
    ('{"method":"earlier","last":true,"ask_exit":true}\n', False),
]

with Site() as site:
    site.write("orders.py", ORDERS)
    class_worker(site, "orders:Orders", "--pool", "orders", "--processes", "1", "--slots", "1")
    orders = site.listener("--pool", "orders", "--wait", "30s", address="orders.sock")
    equal(site.run(*fixtures.java("Rollbacks"), orders), "[commit, rollback, rollback]\n")
    equal(site.log("run").count("call hit.open()"), 1)
    with contextlib.closing(Page(orders)) as hit:
        for request, has_exit in ASKING:
            equal((request, "exit" in json.loads(hit.ask(request.encode()))), (request, has_exit))

    site.write("store.py", STORE)
    class_worker(site, "store:Store", "--pool", "class", "--processes", "1")
    site.worker("--pool", "c", "--slots", "1", "--server", "--", C_METHODS)
    busy = site.listener("--pool", "none", "--wait", "1ms", address="busy.sock")
    small = {"JAVA_TOOL_OPTIONS": "-Xmx32m -Duser.language=de -Duser.country=DE"}
    equal(site.run(*fixtures.java("Records", RECORDS), site.listener("--pool", "class", "--wait", "30s"), busy, env=small), "done\n")
    equal(site.run(*fixtures.java("Methods"), site.listener("--pool", "c", "--wait", "30s", address="c.sock"), env=small), "done\n")
