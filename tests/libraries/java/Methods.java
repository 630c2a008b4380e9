import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Random;
import java.util.concurrent.Semaphore;

/** The page of test_calls.py for the C server of the conformance tests: java -Xmx32m Methods ADDRESS. The listener has one slot. */
final class Methods {
    private static final long MORE_THAN_THE_HEAP = 96 << 20;
    private static final int SEED = 64;

    public static void main(String[] words) throws IOException {
        try (var hit = Zhit.connect(words[0])) {
            randomArraysComeBack(hit);
            errorsHaveNames(hit);
            handlesAreReleased(hit);
            streamsAndPieces(hit);
            progressAndCancelling(hit);
        }
        cutStreamIsNotWhole(words[0]);
        closeEndsACallWhoseStreamStalls(words[0]);
        try (var hit = Zhit.connect(words[0])) {
            Calls.equal(Calls.fails(Zhit.Lost.class, "", () -> hit.call("crash")).mayHaveRun, 1L);
        }
        try (var hit = Zhit.connect(words[0]).open()) {
            Calls.equal(hit.call(int.class, "count"), 1);
        }
        System.out.println("done");
    }

    private static void randomArraysComeBack(Zhit hit) throws IOException {
        var random = new Random(SEED);
        for (int length : new int[] {0, 1, 8191, 16_385, 100_000}) {
            int[] ints = random.ints(length).toArray();
            long[] longs = random.longs(length).toArray();
            double[] doubles = random.longs(length).mapToDouble(Double::longBitsToDouble).toArray();
            Calls.equal(hit.call("echo_ints", ints), ints);
            Calls.equal(hit.call("echo_int64s", longs), longs);
            Calls.equal(hit.call("echo_doubles", doubles), doubles);
        }
        Calls.equal(hit.call(double[].class, "echo_doubles", List.of(1.5, 1e-300, -0.0)), new double[] {1.5, 1e-300, -0.0});
        float[] floats = new float[1_500_000]; // Their JSON would not fit into the heap.
        Arrays.fill(floats, 0.1f);
        Calls.fails(Zhit.Raised.class, "1500000", () -> hit.call("volume", floats));
        Calls.equal(hit.call("echo_doubles", new float[] {0.1f}), new double[] {0.1f});
        Calls.equal(hit.call("echo_ints", new short[] {-2, 300}), new int[] {-2, 300});
        Calls.fails(ClassCastException.class, "byte[]", () -> hit.call(float[].class, "echo_bytes", new byte[4]));
        Calls.equal(hit.call("echo_int64", Long.MIN_VALUE), Long.MIN_VALUE);
        Calls.equal(hit.call("echo_text", "ä😀".repeat(30_000)), "ä😀".repeat(30_000));
    }

    private static void errorsHaveNames(Zhit hit) throws IOException {
        Calls.equal(hit.call(Zhit.Tuple.class, "divide", Zhit.named("b", 2), Zhit.named("a", 7)).get(1, int.class), 1);
        Calls.equal(Calls.fails(Zhit.Raised.class, "cannot divide 7 by 0", () -> hit.call("divide", 7, 0)).name, "DivisionByZero");
        Calls.equal(Calls.fails(Zhit.Raised.class, "value", () -> hit.call("echo_int", 1.5)).name, "TypeError");
        Calls.equal(Calls.fails(Zhit.Raised.class, "value", () -> hit.call("echo_int", 1L << 31)).name, "ValueError");
        Calls.equal(Calls.fails(Zhit.Raised.class, "sides", () -> hit.call("volume", new double[2])).name, "ValueError");
        Calls.equal(hit.signatures().contains("subtract(int a, int b)"), true);
    }

    private static void handlesAreReleased(Zhit hit) throws IOException {
        try (var thing = hit.call(Zhit.Handle.class, "make", "a"); var part = thing.call(Zhit.Handle.class, "part", "b")) {
            Calls.equal(part.call("name"), "a/b");
            Calls.equal(Calls.fails(Zhit.Raised.class, "thing", () -> hit.call("name_of", part)).name, "TypeError");
        }
        Calls.equal(hit.call("destroyed"), "b a ");
    }

    private static void streamsAndPieces(Zhit hit) throws IOException {
        var into = new Zhit.Into(new Calls.Counter('A'));
        Calls.equal(hit.call("upper", new Calls.Letters(MORE_THAN_THE_HEAP, () -> -1), into), MORE_THAN_THE_HEAP);
        Calls.equal(hit.call("ignore", new byte[] {7}, new Calls.Letters(3_000_000, () -> -1)), new byte[] {7});
        Calls.fails(ClassCastException.class, "bytes, not pieces", () -> hit.call("echo_bytes", new byte[1], into));
        var pieces = new ByteArrayOutputStream();
        Calls.fails(Zhit.Raised.class, "after the pieces", () -> hit.call("pattern_and_fail", 3, new Zhit.Into(pieces)));
        Calls.equal(pieces.toByteArray(), new byte[] {0, 1, 2});
    }

    private static void progressAndCancelling(Zhit hit) throws IOException {
        var control = new Zhit.Control();
        List<String> reports = new ArrayList<>();
        control.onProgress((done, total, text) -> {
            reports.add(text);
            Calls.fails(Zhit.Lost.class, "within another one", () -> hit.call("count"));
            control.cancel();
        });
        Calls.equal(Calls.fails(Zhit.Failed.class, "", () -> hit.call("wait", control)).code, 125);
        Calls.equal(List.of(reports.get(0), hit.call("count")), List.of("waiting", 1L));
    }

    private static void closeEndsACallWhoseStreamStalls(String address) throws IOException {
        var hit = Zhit.connect(address);
        var stalled = new OutputStream() {
            @Override
            public void write(int one) throws IOException {
                hit.close();
                new Semaphore(0).acquireUninterruptibly();
            }
        };
        Calls.fails(Zhit.Lost.class, "closed", () -> hit.call("pattern", 9, new Zhit.Into(stalled), new Zhit.Control()));
    }

    private static void cutStreamIsNotWhole(String address) throws IOException {
        try (var hit = Zhit.connect(address)) {
            Calls.fails(IllegalStateException.class, "broken", () -> hit.call("digest", new Calls.Letters(500_000, () -> {
                throw new IllegalStateException("broken");
            })));
        }
        try (var hit = Zhit.connect(address)) {
            hit.call("digest", new Calls.Letters(1, () -> -1));
            Calls.equal(hit.call("digests"), 1L);
        }
    }
}
