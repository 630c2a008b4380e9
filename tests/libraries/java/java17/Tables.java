import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.stream.IntStream;
import java.util.stream.Stream;

/** Compares columns with JSON, for the server c/records.cpp: java Tables ADDRESS. */
class Tables {
    record Part(int size, String unit) { }
    record Row(int id, long big, double price, boolean active, String name, Long count, Double weight, Boolean checked, String note,
            List<Part> parts) { }
    record Shelf(List<Part> topParts, Object rest) { }
    record Loose(Object parts, double ID, Object note) { }
    record Narrow(int big, long count) { }
    record Missing(int id, int other) { }
    record Picky(boolean active) {
        Picky {
            if (active) {
                throw new IllegalStateException("active");
            }
        }
    }

    static final Random RANDOM = new Random(85);

    @SafeVarargs
    static <T> T any(T... choices) {
        return choices[RANDOM.nextInt(choices.length)];
    }

    static long integer() {
        return any(Long.MIN_VALUE, Long.MAX_VALUE, 0L, -1L, RANDOM.nextLong() >> RANDOM.nextInt(64));
    }

    static double real() {
        double power = Math.scalb(1.0, RANDOM.nextInt(90) - 30);
        return any(any(Double.NaN, -0.0, Double.NEGATIVE_INFINITY, Double.MIN_VALUE, Double.longBitsToDouble(RANDOM.nextLong())),
                any(power, Math.nextDown(power), Math.nextUp(power)), RANDOM.nextGaussian() * power, RANDOM.nextInt() / 100.0);
    }

    static String text() {
        return RANDOM.nextInt(500) == 0 ? "ä".repeat(70_000) : any("", "plain", "ä€😀\ufffd", "a\"\\\n");
    }

    static Row row(String name) {
        var parts = Stream.generate(() -> new Part(RANDOM.nextInt(), any("", "µm"))).limit(any(0, 0, 1, 2, 33)).toList();
        return new Row(RANDOM.nextInt(), integer(), real(), any(true, false), name, any(null, integer()), any(null, real()),
                any(null, true, false), any(null, text()), parts);
    }

    /** JSON repeats a key in each row. Only the rows of columns share one String. */
    static boolean cameAsColumns(List<?> rows) {
        return rows.size() > 1 && ((Map<?, ?>) rows.get(0)).keySet().toArray()[0] == ((Map<?, ?>) rows.get(1)).keySet().toArray()[0];
    }

    static Row[] compare(Zhit hit, List<Row> rows) throws Exception {
        List<?> columns = (List<?>) hit.call("as_columns", rows);
        List<?> objects = (List<?>) hit.call("as_objects", rows);
        Calls.equal(List.of(cameAsColumns(columns), cameAsColumns(objects)), List.of(rows.size() >= 32, false));
        Calls.equal(List.of(columns, columns.toString(), columns.getClass()), List.of(objects, objects.toString(), objects.getClass()));
        Calls.equal(hit.call(Loose[].class, "as_columns", rows), hit.call(Loose[].class, "as_objects", rows));
        Row[] typed = hit.call(Row[].class, "as_columns", rows);
        Calls.equal(typed, hit.call(Row[].class, "as_objects", rows));
        return typed;
    }

    static String error(Zhit hit, Class<?> type, String method, List<Row> rows) {
        var error = Calls.fails(ClassCastException.class, method, () -> hit.call(type, method, rows));
        return error.getMessage().replace(method, "") + error.getCause();
    }

    public static void main(String[] arguments) throws Exception {
        try (var hit = Zhit.connect(arguments[0])) {
            for (int count : new int[] {0, 31, 32, 33, 700}) {
                var rows = Stream.generate(() -> row(text())).limit(count).toList();
                Calls.equal(compare(hit, rows), rows.toArray());
            }
            var rows = IntStream.range(0, 40).mapToObj(i -> row(i == 7 ? "a\1b" : text())).toList();
            Calls.equal(compare(hit, rows)[7].name(), "a\0b");
            for (Class<?> type : List.of(Narrow[].class, Missing[].class, Picky[].class, int[].class, Row.class, String.class)) {
                Calls.equal(error(hit, type, "as_columns", rows), error(hit, type, "as_objects", rows));
            }
            var parts = IntStream.range(0, 100).mapToObj(i -> new Part(i, "m")).toList();
            for (String method : List.of("shelf", "pair")) {
                Shelf shelf = hit.call(Shelf.class, method, parts);
                Calls.equal(shelf.topParts(), parts);
                Calls.equal(List.of(cameAsColumns((List<?>) shelf.rest()), shelf.rest().getClass()), List.of(true, ArrayList.class));
            }
        }
    }
}
