import java.io.IOException;
import java.io.InputStream;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.locks.LockSupport;

/** Sends back each value of the server c/round_trips.cpp: java RoundTrips UNIX_ADDRESS TCP_ADDRESS. */
class RoundTrips {
    private enum Color { DARK_RED, GREEN }
    private record All(String code, byte tiny, short octet, int number, long natural, long large, float single,
        double real, Color color, long mode, int sign, long wide, String text, String view, String pointer, String path, String utf16,
        String utf32, byte[] bytes, byte[] pixels, float[] floats, boolean[] truths, Zhit.Tuple pair, double[] box, Set<Short> set,
        Map<String, Long> map, Integer maybe, Duration nanos, Duration samples, Duration uptime, Instant date, Zhit.Handle font) { }

    /** It pauses before each byte, and has ended when `left` is 0. */
    private static final class Visitor extends InputStream {
        private final long pauseMillis;
        private volatile int left;

        Visitor(long pauseMillis, int left) {
            this.pauseMillis = pauseMillis;
            this.left = left;
        }

        public int read() {
            LockSupport.parkNanos(pauseMillis * 1_000_000);
            return left == 0 ? -1 : --left & 1;
        }

        public int read(byte[] bytes, int offset, int room) throws IOException {
            return super.read(bytes, offset, 1);
        }
    }

    public static void main(String[] addresses) throws Exception {
        try (var hit = Zhit.connect(addresses[0])) {
            List<?> rows = (List<?>) hit.call("make_rows", 0, 40);
            All[] records = hit.call(All[].class, "make_rows", 0, 40);
            for (int seed = 0; seed < 40; seed++) {
                for (Object value : List.of(hit.call("make", seed), hit.call(All.class, "make", seed), rows.get(seed), records[seed])) {
                    Calls.equal(seed + ":" + hit.call("compare", seed, value), seed + ":");
                }
            }
        }
        for (String address : addresses) {
            try (var hit = Zhit.connect(address)) {
                var visitor = new Visitor(100, 5);
                Calls.fails(Zhit.Raised.class, "bad header", () -> hit.call("refuse", visitor));
                Calls.equal(List.of(visitor.left, hit.call("mode", 1), hit.call("mode", 2)), List.of(0, 1L, 2L));
            }
            try (var hit = Zhit.builder(address).timeout("300ms").waitForStreams(false).connect()) {
                var visitor = new Visitor(address == addresses[0] ? 10 : 3_600_000, -1);
                Calls.fails(Zhit.Raised.class, "bad header", () -> hit.call("refuse", visitor));
                Calls.fails(Zhit.Lost.class, "deadline", () -> hit.call("mode", 1));
            }
        }
    }
}
