import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import javax.net.ssl.SSLContext;

/** Options are clean, each thread gets its own reply, and no request is repeated: java -ea Basics ADDRESS_OF_THE_MOCK. */
final class Basics {
    public static void main(String[] words) throws Exception {
        optionsAreClean(words[0]);
        credentialsNeverLeak(words[0]);
        threadsGetTheirOwnReplies(words[0]);
        onlyItsCreatorChangesBuilder(words[0]);
        copyKeepsEveryOption();
        for (String place : List.of("progress", "upload", "download")) {
            anotherHitsErrorCausesNoRetry(words[0], place, new Zhit.Busy(5, "another pool is full"));
            anotherHitsErrorCausesNoRetry(words[0], place, new Zhit.Lost(6, "another Hit has ended", 0, 0));
        }
        System.out.println("done");
    }

    private static void optionsAreClean(String address) throws Exception {
        sends(Zhit.builder(address).label("/x\nttl=1h\r\0\u0085").connect(), "label=/x ttl=1h   ");
        sends(Zhit.builder(address).label("ab" + "\u20ac".repeat(100_000)).connect(), "label=ab" + "\u20ac".repeat(84));
        sends(Zhit.builder(address).label("\udcff").connect(), "label=?");
        var all = Zhit.builder(address).label(null).pool("p").ttl(Duration.ofMinutes(1)).hit("k");
        sends(all.waitFor(Duration.ZERO).timeout("2s").connect(), "pool=p\nttl=60000ms\nhit=k\nwait=0ms\ntimeout=2s");
        try {
            Zhit.builder(address).hit("k\nttl=1h");
        } catch (IllegalArgumentException expected) {
            return;
        }
        throw new AssertionError("the key has a line break");
    }

    private static void credentialsNeverLeak(String address) throws Exception {
        String mixed = "tls://127.0.0.1:1, " + address;
        for (var builder : List.of(Zhit.builder(address).certificate("own.pem"), Zhit.builder(mixed).ca("ca.pem"),
                Zhit.builder(address).sslContext(SSLContext.getDefault()))) {
            assert Retries.thrown(IllegalArgumentException.class, builder::connect).getMessage().contains(address + ": it is not encrypted");
        }
        var local = Zhit.builder("missing.sock").sslContext(SSLContext.getDefault());
        assert Retries.thrown(IOException.class, local::connect).getMessage().startsWith("cannot connect to missing.sock");
        String pem = "-----BEGIN PRIVATE KEY-----\nsecret";
        for (var setter : List.<Callable<?>>of(() -> local.certificate(pem), () -> local.ca(pem))) {
            assert !Retries.thrown(IllegalArgumentException.class, setter).getMessage().contains("secret");
        }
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

    private static void onlyItsCreatorChangesBuilder(String address) throws Exception {
        var shared = Zhit.builder(address).pool("p");
        var minute = Duration.ofMinutes(1);
        List<Callable<?>> setters = List.of(() -> shared.label("/ann"), () -> shared.label(null), () -> shared.hit("k"), () -> shared.pool(null),
            () -> shared.ttl("1m"), () -> shared.ttl(minute), () -> shared.waitFor("1m"), () -> shared.waitFor(minute), () -> shared.timeout("1m"),
            () -> shared.timeout(minute), () -> shared.deadline(minute), () -> shared.trace("a".repeat(32)), () -> shared.trace(null),
            () -> shared.certificate("own.pem"), () -> shared.ca("ca.pem"), () -> shared.sslContext(null), () -> shared.keepConnection(true),
            () -> shared.waitForStreams(false));
        var webRequest = new FutureTask<>(() -> {
            for (var setter : setters) {
                assert Retries.thrown(IllegalStateException.class, setter).getMessage().contains("copy()");
            }
            sends(shared.copy().label("/bob").connect(), "pool=p\nlabel=/bob");
            sends(shared.connect(), "pool=p");
            return shared.copy();
        });
        new Thread(webRequest).start();
        Zhit.Builder copy = webRequest.get();
        sends(shared.pool("q").connect(), "pool=q");
        sends(copy.connect(), "pool=p");
        Retries.thrown(IllegalStateException.class, () -> copy.pool("q"));
    }

    /** Fails if the builder gains an option that `copy` forgets. */
    private static void copyKeepsEveryOption() throws Exception {
        var builder = Zhit.builder("app.sock").trace("00-" + "a".repeat(32) + "-" + "b".repeat(16) + "-01").certificate("own.pem").ca("ca.pem")
            .sslContext(SSLContext.getDefault()).deadline(Duration.ZERO).waitForStreams(false).keepConnection(true);
        for (var field : Zhit.Builder.class.getDeclaredFields()) {
            field.setAccessible(true);
            assert field.get(builder) != null && field.get(builder).equals(field.get(builder.copy())) : field;
        }
    }

    private static void anotherHitsErrorCausesNoRetry(String address, String place, IOException foreign) throws IOException {
        var calls = new AtomicInteger();
        try (var hit = Zhit.connect(address + "," + address)) {
            try {
                askAndThrow(hit, place, foreign, calls);
                throw new AssertionError(place + ": the error was swallowed");
            } catch (IOException error) {
                assert error == foreign && calls.get() == 1 : place + ": " + error + " after " + calls + " calls";
            }
            try {
                ask(hit, "next");
                throw new AssertionError(place + ": the Hit is still open");
            } catch (Zhit.Lost lost) {
                assert lost.mayHaveRun == 1 : place + ": " + lost;
            }
        }
    }

    private static void askAndThrow(Zhit hit, String place, IOException error, AtomicInteger calls) throws IOException {
        byte[] request = place.getBytes(StandardCharsets.UTF_8);
        if (place.equals("progress")) {
            hit.ask(request, new Zhit.Control().onProgress((done, total, text) -> {
                calls.incrementAndGet();
                throw error;
            }));
        } else if (place.equals("upload")) {
            hit.ask(new InputStream() {
                @Override
                public int read() throws IOException {
                    calls.incrementAndGet();
                    throw error;
                }
            }, OutputStream.nullOutputStream());
        } else {
            hit.ask(new ByteArrayInputStream(request), new OutputStream() {
                @Override
                public void write(int value) throws IOException {
                    calls.incrementAndGet();
                    throw error;
                }
            });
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
