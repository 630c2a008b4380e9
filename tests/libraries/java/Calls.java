import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Random;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;

/** The page of test_calls.py: java -Xmx32m Calls ADDRESS BUSY_ADDRESS. The listener has one slot, with the class Store. */
final class Calls {
    private static final long MORE_THAN_THE_HEAP = 96 << 20;
    private static final int SEED = 64;

    public static void main(String[] words) throws Exception {
        try (var hit = Zhit.connect(words[0])) {
            argumentsKeepTheirShape(hit);
            invalidArgumentsAreNotSent(hit);
            resultsAreExact(hit);
            randomValuesComeBack(hit);
            otherTypesComeBack(hit);
            numpyValuesBecomeNumbers();
            objectsAreReleased(hit);
            errorsHaveDetails(hit);
            streamsNeedNoMemory(hit);
            anotherThreadCancels(hit);
        }
        cutStreamsAreNotWhole(words[0]);
        streamReachesTheNextListener(words[1] + "," + words[1] + "," + words[1] + "," + words[0]);
        closeReportsItsError(words[0]);
        sessionKeepsItsInstance(words[0]);
        try (var hit = Zhit.connect(words[0]).open()) {
            equal(fails(Zhit.Lost.class, "", () -> hit.call("crash")).mayHaveRun, 2L);
        }
        System.out.println("done");
    }

    private static void argumentsKeepTheirShape(Zhit hit) throws IOException {
        Object[] texts = new String[] {"a", "b"};
        Object[] none = null;
        equal(hit.call("show", texts), "((['a', 'b'],), {})");
        equal(hit.call("show", none), "((None,), {})");
        equal(hit.call("show", new Object[] {1, 'c', 1.5f}), "((1, 'c', 1.5), {})");
        equal(hit.call("show", Zhit.named("a", null), 1234.5, new boolean[] {true}), "((1234.5, [True]), {'a': None})");
        equal(hit.call("show", Map.of(new Zhit.Tuple(List.of(1)), Set.of(2))), "(({(1,): {2}},), {})");
    }

    private static void invalidArgumentsAreNotSent(Zhit hit) {
        var refused = IllegalArgumentException.class;
        List<Object> cycle = new ArrayList<>();
        cycle.add(cycle);
        fails(refused, "argument 2 of show: it contains itself", () -> hit.call("show", 1, cycle));
        fails(refused, "argument a of show: calls have no value for java.lang.Object", () -> hit.call("show", Zhit.named("a", new Object())));
        fails(refused, "write new Zhit.Into", () -> hit.call("show", new ByteArrayOutputStream()));
        fails(refused, "an argument of its own", () -> hit.call("show", List.of(InputStream.nullInputStream())));
        fails(refused, "at most one InputStream", () -> hit.call("show", InputStream.nullInputStream(), InputStream.nullInputStream()));
        fails(refused, "used twice", () -> hit.call("show", Zhit.named("a", 1), Zhit.named("a", 2)));
        fails(refused, "cannot create a Value", () -> new Zhit.Value("handle", 1, Map.of()));
    }

    private static void resultsAreExact(Zhit hit) throws IOException {
        equal(hit.call(int.class, "echo", Integer.MIN_VALUE), Integer.MIN_VALUE);
        equal(hit.call(double.class, "echo", 1L << 60), 0x1p60);
        equal(hit.call(float.class, "echo", 0.1f), 0.1f);
        equal(hit.call(Integer.class, "echo", (Object) null), null);
        equal(hit.call(double[][].class, "echo", List.of(List.of(1, 2.5))), new double[][] {{1, 2.5}});
        equal(hit.call(long[].class, "numbers", "i", List.of(-1)), new long[] {-1});
        equal(hit.call("numbers", "d", List.of(0.5, -0.0)), new double[] {0.5, -0.0});
        equal(hit.call(Zhit.Tuple.class, "echo", List.of(5, 1.5)).get(0, int.class), 5);
        var refused = ClassCastException.class;
        fails(refused, "the result of echo to int: int cannot hold the integer 2147483648", () -> hit.call(int.class, "echo", 1L << 31));
        fails(refused, "got the double 2.0", () -> hit.call(long.class, "echo", 2.0));
        fails(refused, "cannot hold", () -> hit.call(long.class, "echo", BigInteger.ONE.shiftLeft(63)));
        fails(refused, "cannot hold", () -> hit.call(double.class, "echo", Long.MAX_VALUE));
        fails(refused, "cannot hold", () -> hit.call(float.class, "echo", 0.1));
        fails(refused, "got null", () -> hit.call(int.class, "echo", (Object) null));
        fails(refused, "in item 1", () -> hit.call(int[].class, "numbers", "q", List.of(1, 1L << 40)));
        fails(refused, "expected String", () -> hit.call(String.class, "echo", 1));
    }

    private static void randomValuesComeBack(Zhit hit) throws IOException {
        var random = new Random(SEED);
        for (int round = 0; round < 50; round++) {
            // A space follows each character, so that two lone surrogates never make a pair.
            var text = new StringBuilder();
            int endOfPoints = round % 20 == 0 ? Character.MIN_SURROGATE : 0x11000;
            random.ints(round % 10 == 0 ? 40_000 : 20, 0, endOfPoints).forEach(point -> text.appendCodePoint(point).append(' '));
            Object[] values = {
                text.toString(), Double.longBitsToDouble(random.nextLong()), random.nextLong() >> round, new BigInteger(200, random).setBit(99),
            };
            equal(hit.call(Object[].class, "echo", (Object) values), values);
        }
    }

    private static void otherTypesComeBack(Zhit hit) throws IOException {
        var time = LocalDateTime.of(2026, 12, 24, 18, 0);
        for (Object value : List.of(new BigDecimal("1.50"), new UUID(1, -2), LocalDate.of(2026, 1, 2), time, Instant.ofEpochMilli(1))) {
            equal(hit.call(value.getClass(), "echo", value), value);
        }
        equal(hit.call("show", hit.call("shapes")), "(((Point(x=1, y=[2, 3]), Size(width=4, height=5)),), {})");
        fails(ClassCastException.class, "Instant cannot hold a datetime", () -> hit.call(Instant.class, "echo", time));
    }

    private static void numpyValuesBecomeNumbers() {
        var matrix = new Zhit.Value("ndarray", new byte[] {0, 1, -1, -2, 0, 3, 0, 4}, Map.of("dtype", ">i2", "shape", List.of(2, 2)));
        equal(matrix.as(int[][].class), new int[][] {{1, -2}, {3, 4}});
        equal(new Zhit.Value("npscalar", new byte[] {-1}, Map.of("dtype", "|u1", "shape", List.of())).as(int.class), 255);
        equal(new Zhit.Value("npscalar", new byte[] {0, 0, -64, 63}, Map.of("dtype", "<f4", "shape", List.of())).as(double.class), 1.5);
    }

    private static void objectsAreReleased(Zhit hit) throws IOException {
        var thing = hit.call(Zhit.Handle.class, "make", "a");
        try (thing; var numbers = hit.call(Zhit.Generator.class, "count", 5)) {
            equal(numbers.iterator().next(), 0L);
            equal(hit.call(int[].class, "alive"), new int[] {1, 1});
        }
        fails(IllegalStateException.class, "is closed", () -> thing.call("name"));
        var cancelled = new Zhit.Control();
        cancelled.cancel();
        equal(fails(Zhit.Failed.class, "before it was sent", () -> hit.call("crash", cancelled)).code, 125);
        fails(ClassCastException.class, "got a Handle", () -> hit.call(int.class, "make", "b"));
        equal(hit.call(int[].class, "alive"), new int[] {0, 0});

        var lines = hit.call(Zhit.Generator.class, "lines");
        List<String> all = new ArrayList<>();
        lines.items(String.class).forEach(all::add);
        equal(List.of(all, lines.result(int.class)), List.of(List.of("a"), 7));
        fails(IllegalStateException.class, "keep its items in a list", lines::iterator);
        fails(IllegalStateException.class, "keep its items in a list", lines.items(String.class)::iterator);
    }

    private static void errorsHaveDetails(Zhit hit) throws IOException {
        var error = fails(Zhit.Raised.class, "SoldOut: no tea", () -> hit.call("buy", "tea"));
        equal(List.of(error.name, error.message), List.of("SoldOut", "no tea"));
        equal(List.of(error.args, error.attributes), List.of(List.of("no tea"), Map.of("item", "tea")));
        equal(List.of(error.traceback.contains("in buy"), error.is("LookupError"), error.is("KeyError")), List.of(true, true, false));
        equal(hit.signatures().stream().filter(signature -> signature.startsWith("buy(")).count(), 1L);
    }

    private static void streamsNeedNoMemory(Zhit hit) throws IOException {
        var target = new Counter('A');
        equal(hit.call(long.class, "upper", new Letters(MORE_THAN_THE_HEAP, () -> -1), new Zhit.Into(target)), MORE_THAN_THE_HEAP);
        equal(target.count, MORE_THAN_THE_HEAP);
    }

    private static void anotherThreadCancels(Zhit hit) throws IOException {
        var progress = new CompletableFuture<Long>();
        var control = new Zhit.Control().onProgress((done, total, text) -> progress.complete(done));
        progress.thenRunAsync(control::cancel);
        try {
            hit.call("work", control); // It returns only after a cancellation.
        } catch (Zhit.Failed error) {
            equal(error.code, 125);
        }
        equal(List.of(progress.getNow(0L), hit.call("echo", "next")), List.of(1L, "next"));
    }

    private static void cutStreamsAreNotWhole(String address) throws IOException {
        try (var hit = Zhit.connect(address)) {
            var own = new IOException("the visitor has disconnected");
            equal(fails(IOException.class, "", () -> hit.call("upload", new Letters(500_000, () -> {
                throw own;
            }))), own);
            fails(Zhit.Lost.class, "", () -> hit.call("uploads"));
        }
        try (var hit = Zhit.connect(address)) {
            var control = new Zhit.Control();
            fails(Zhit.Lost.class, "cancelled", () -> hit.call("upload", control, new Letters(500_000, () -> {
                control.cancel();
                return -1;
            })));
        }
        try (var hit = Zhit.connect(address)) {
            fails(IOException.class, "unexpected byte", () -> hit.call("pattern", 1 << 20, new Zhit.Into(new Counter('A'))));
        }
        try (var hit = Zhit.connect(address)) {
            equal(hit.call("upload", Zhit.named("stream", new ByteArrayInputStream(new byte[3]))), 3L);
            equal(hit.call("uploads"), 1L);
        }
    }

    private static void streamReachesTheNextListener(String addresses) throws IOException {
        for (int round = 0; round < 4; round++) { // The order of the addresses is random.
            try (var hit = Zhit.connect(addresses)) {
                equal(hit.call("upload", new Letters(300_000, () -> -1)), 300_000L);
            }
        }
    }

    private static void closeReportsItsError(String address) throws IOException {
        var hit = Zhit.connect(address).open(Zhit.named("close_fails", true));
        var thing = hit.call(Zhit.Handle.class, "make", "a");
        fails(Zhit.Raised.class, "cannot flush", () -> {
            hit.close();
            return null;
        });
        hit.close();
        try (var other = Zhit.connect(address)) {
            fails(IllegalArgumentException.class, "another Hit", () -> other.call("name_of", thing));
        }
    }

    private static void sessionKeepsItsInstance(String address) throws IOException {
        String key;
        try (var hit = Zhit.builder(address).ttl("10m").connect().open()) {
            hit.call("make", "kept");
            hit.call(Zhit.Handle.class, "make", "dropped").close();
            key = hit.key;
        }
        try (var hit = Zhit.builder(address).hit(key).connect()) {
            equal(hit.call(int[].class, "alive"), new int[] {1, 0});
        }
    }

    static void equal(Object got, Object expected) {
        if (!Objects.deepEquals(got, expected)) {
            throw new AssertionError("got, expected: " + Arrays.deepToString(new Object[] {got, expected}));
        }
    }

    /** Returns the exception of the action, which must have this class, and this text in its message. */
    static <T extends Exception> T fails(Class<T> kind, String text, Callable<?> action) {
        try {
            action.call();
        } catch (Exception error) {
            if (!kind.isInstance(error) || !error.getMessage().contains(text)) {
                throw new AssertionError("expected " + kind + ": " + text, error);
            }
            return kind.cast(error);
        }
        throw new AssertionError("expected " + kind + ": " + text);
    }

    /** What a stream does after its last byte. */
    interface End {
        int read() throws IOException;
    }

    /** A number of times the letter a. */
    static final class Letters extends InputStream {
        private final End end;
        private long left;

        Letters(long length, End end) {
            this.left = length;
            this.end = end;
        }

        @Override
        public int read() throws IOException {
            return read(new byte[1], 0, 1) < 0 ? -1 : 'a';
        }

        @Override
        public int read(byte[] bytes, int offset, int room) throws IOException {
            int count = (int) Math.min(left, room);
            Arrays.fill(bytes, offset, offset + count, (byte) 'a');
            left -= count;
            return count == 0 ? end.read() : count;
        }
    }

    /** Counts one letter, and refuses other bytes. */
    static final class Counter extends OutputStream {
        private final char letter;
        private long count;

        Counter(char letter) {
            this.letter = letter;
        }

        @Override
        public void write(int one) throws IOException {
            if (one != letter) {
                throw new IOException("unexpected byte " + one);
            }
            count++;
        }
    }
}
