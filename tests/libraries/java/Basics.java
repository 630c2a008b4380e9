import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;

/** Options are clean, and each thread gets its own reply: java -ea Basics ADDRESS_OF_THE_MOCK. */
final class Basics {
    public static void main(String[] words) throws Exception {
        optionsAreClean(words[0]);
        threadsGetTheirOwnReplies(words[0]);
        System.out.println("done");
    }

    private static void optionsAreClean(String address) throws Exception {
        sends(Zhit.builder(address).label("/x\nttl=1h\r\0\u0085").connect(), "label=/x ttl=1h   ");
        sends(Zhit.builder(address).label("ab" + "\u20ac".repeat(100_000)).connect(), "label=ab" + "\u20ac".repeat(84));
        sends(Zhit.builder(address).label("\udcff").connect(), "label=?");
        var all = Zhit.builder(address).label(null).pool("p").ttl(Duration.ofMinutes(1)).hit("k");
        sends(all.waitFor(Duration.ZERO).timeout("2s").connect(), "pool=p\nttl=60000ms\nhit=k\nwait=0ms\ntimeout=2s");
        sends(Zhit.connect(address, "pool=p\nttl=1m", null, null), "pool=p\nttl=1m");
        try {
            Zhit.builder(address).hit("k\nttl=1h");
        } catch (IllegalArgumentException expected) {
            return;
        }
        throw new AssertionError("the key has a line break");
    }

    private static void threadsGetTheirOwnReplies(String address) throws Exception {
        var threads = Executors.newFixedThreadPool(4);
        try (var hit = Zhit.connect(address)) {
            var calls = new ArrayList<Callable<Boolean>>();
            for (int number = 0; number < 100; number++) {
                String request = Integer.toString(number).repeat(30_000);
                calls.add(() -> ask(hit, request).equals(request));
            }
            for (var result : threads.invokeAll(calls)) {
                assert result.get();
            }
        } finally {
            threads.shutdown();
        }
    }

    private static void sends(Zhit hit, String options) throws IOException {
        try (hit) {
            String got = ask(hit, "options");
            assert got.equals(options) : got;
        }
    }

    private static String ask(Zhit hit, String request) throws IOException {
        return new String(hit.ask(request.getBytes(StandardCharsets.UTF_8)), StandardCharsets.UTF_8);
    }
}
