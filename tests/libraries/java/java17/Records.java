import java.util.List;
import java.util.Map;

/** Converts the results of test_calls.py's class Store to records: java Records ADDRESS. */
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
    }
}
