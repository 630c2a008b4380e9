import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.time.OffsetDateTime;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CancellationException;

/** The driver of the conformance tests for the calls of Zhit.java. The README of the tests describes its commands. */
final class CallsDriver {
    private static final Map<String, Object> SAMPLES = Map.of(
            "plain", Arrays.asList(null, true, false, 0L, -7L, 1.5, "", List.of(), Map.of("a", List.of(Map.of("b", 1L)))),
            "text", "ä€😀 \"\\\n\0",
            "integers", new Long[] {(1L << 53) - 1, 1L << 53, -(1L << 53) - 1, Long.MIN_VALUE},
            "floats", List.of(0.1, 1e20, -0.0, Double.POSITIVE_INFINITY, Double.NEGATIVE_INFINITY),
            "bytes", new byte[][] {{0, -1, '\n'}, {}, {'{', '}', '\n'}},
            "forged", ordered("$", "handle", "v", 1L),
            "keys", ordered(5L, "a", "b", 6L),
            "time", OffsetDateTime.parse("2026-12-24T18:00:00.250Z"),
            "arrays", new Object[] {new int[] {1, -2}, new long[] {1L << 62}, new double[] {0.5, -0.0}});

    private final BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.US_ASCII));
    private Zhit hit;

    public static void main(String[] unused) throws IOException {
        var driver = new CallsDriver();
        for (String line = driver.input.readLine(); line != null; line = driver.input.readLine()) {
            System.out.println(driver.answer(line.split(" ")));
        }
    }

    private String answer(String[] words) {
        try {
            return run(words);
        } catch (Zhit.Raised error) {
            return "raised " + error.name + " " + Driver.hex(error.traceback);
        } catch (Zhit.Failed error) {
            return "failed " + Integer.toUnsignedString(error.code) + " " + Driver.hex(error.reason);
        } catch (CancellationException abandoned) {
            return "ok";
        } catch (IOException | UncheckedIOException | IllegalStateException error) {
            return "error " + Driver.hex(error.getMessage());
        }
    }

    private String run(String[] words) throws IOException {
        switch (words[0]) {
            case "abilities":
                return "abilities ndarray stream pieces columns no-block sessions no-open";
            case "open":
                open(Driver.text(words[1]), List.of(words).subList(2, words.length));
                return "ok";
            case "send":
                return hit.call(boolean.class, "is_sample", words[1], Zhit.named("value", SAMPLES.get(words[1]))).toString();
            case "fetch":
                return String.valueOf(fetch(words[1]));
            case "relay":
                hit.call("echo", hit.call("sample", "any"));
                return "ok";
            case "call":
                return "text " + Driver.hex(hit.call(String.class, words[1], "b", Zhit.named("size", 3)));
            case "handle":
                return "text " + Driver.hex(useHandle());
            case "restore":
                return "text " + Driver.hex(hit.restore(Driver.text(words[1])).call(String.class, "name"));
            case "items":
                return items();
            case "upload":
                return "text " + Driver.hex(hit.call(String.class, "digest", new Driver.Pieces(Long.parseLong(words[1]), Integer.MAX_VALUE)));
            case "download":
                var sum = new Driver.Sum();
                hit.call("pattern", Long.parseLong(words[1]), new Zhit.Into(sum));
                return sum.toString();
            case "close":
                if (hit != null) {
                    hit.close();
                }
                return "ok";
            default:
                throw new IllegalArgumentException("unknown command " + words[0]);
        }
    }

    private void open(String address, List<String> how) throws IOException {
        hit = Zhit.builder(address).ttl(how.contains("with-ttl") ? "1m" : null).hit(how.contains("resumed") ? "key" : null).connect();
        Object[] args = how.contains("with-arguments") ? new Object[] {"a", Zhit.named("size", 2)} : new Object[0];
        if (how.contains("in-block")) {
            hit.with(this::runBlock, args);
        } else if (!how.contains("without-open") && !how.contains("resumed")) {
            hit.open(args);
        }
    }

    /** Answers `open` and the commands that follow. The caller answers the one that ends the block. */
    private void runBlock() throws IOException {
        System.out.println("ok");
        for (String line = input.readLine(); !"close".equals(line); line = input.readLine()) {
            if (line == null || line.equals("abandon")) {
                throw new CancellationException();
            }
            System.out.println(answer(line.split(" ")));
        }
    }

    private boolean fetch(String name) throws IOException {
        Object sample = SAMPLES.get(name);
        Class<?> type = sample instanceof List || sample instanceof Map ? Object.class : sample.getClass();
        return Objects.deepEquals(hit.call(type, "sample", name), sample);
    }

    private String useHandle() throws IOException {
        try (var thing = hit.call(Zhit.Handle.class, "make", "a")) {
            return thing.call(String.class, "name") + hit.call(String.class, "name_of", thing);
        }
    }

    private String items() throws IOException {
        var line = new StringBuilder("items");
        for (int item : hit.call(Zhit.Generator.class, "count", 2).items(int.class)) {
            line.append(' ').append(item);
        }
        return line.toString();
    }

    private static Map<Object, Object> ordered(Object firstKey, Object first, Object secondKey, Object second) {
        Map<Object, Object> map = new LinkedHashMap<>();
        map.put(firstKey, first);
        map.put(secondKey, second);
        return map;
    }
}
