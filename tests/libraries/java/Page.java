import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.io.PipedInputStream;
import java.io.PipedOutputStream;
import java.io.SequenceInputStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.time.Duration;
import java.util.Arrays;
import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;
import java.util.function.Supplier;

/** The page of test_pages.py: java -ea Page BUSY_ADDRESS TLS_ADDRESS ADDRESS... The listeners share one slot, which echoes. */
final class Page {
    private static final byte[] LARGE = "0123456789".repeat(60_000).getBytes();

    public static void main(String[] words) throws Exception {
        for (String address : Arrays.copyOfRange(words, 2, words.length)) {
            cancelledDownloadFreesTheSlot(address);
            brokenUploadEndsTheHit(address);
            streamedRequestReachesTheNextListener(words[0] + "," + words[0] + "," + address);
            stalledUploadEndsAtTheDeadline(address);
            interruptEndsTheHit(address);
            lastPageOfSessionAsksNothing(() -> Zhit.builder(address));
            assertSlotIsFree(address);
        }
        lastPageOfSessionAsksNothing(() -> Zhit.builder(words[1]).certificate("own.pem").ca("ca.pem"));
        assertSlotIsFree(words[2]);
        silentHostEndsAtTheDeadlineOrAtClose();
        System.out.println("done");
    }

    private static void lastPageOfSessionAsksNothing(Supplier<Zhit.Builder> builder) throws IOException {
        String key;
        try (var hit = builder.get().ttl("10m").connect()) {
            hit.ask(new byte[1]);
            key = hit.key;
        }
        builder.get().hit(key).connect().close();
    }

    private static void cancelledDownloadFreesTheSlot(String address) throws IOException {
        OutputStream visitor = OutputStream.nullOutputStream();
        visitor.close();
        try (var hit = Zhit.connect(address)) {
            IOException error = fails(IOException.class, () -> ask(hit, new ByteArrayInputStream(LARGE), visitor));
            assert error.getMessage().equals("Stream closed") : error;
            assertSlotIsFree(address);
            fails(Zhit.Lost.class, () -> hit.ask(new byte[1]));
        }
    }

    private static void brokenUploadEndsTheHit(String address) throws IOException {
        InputStream broken = InputStream.nullInputStream();
        broken.close();
        var upload = new SequenceInputStream(new ByteArrayInputStream(LARGE), broken);
        try (var hit = Zhit.connect(address)) {
            IOException error = fails(IOException.class, () -> ask(hit, upload, OutputStream.nullOutputStream()));
            assert error.getMessage().equals("Stream closed") : error;
            assertSlotIsFree(address);
        }
    }

    private static void stalledUploadEndsAtTheDeadline(String address) throws IOException {
        try (var visitor = new PipedOutputStream();
                var hit = Zhit.builder(address).timeout("50ms").deadline(Duration.ofMillis(500)).connect()) {
            var upload = new PipedInputStream(visitor);
            visitor.write(1);
            Zhit.Lost lost = fails(Zhit.Lost.class, () -> ask(hit, upload, OutputStream.nullOutputStream()));
            assert lost.reason.contains("deadline") : lost;
            assertSlotIsFree(address);
        }
    }

    private static void streamedRequestReachesTheNextListener(String addresses) throws IOException {
        for (int round = 0; round < 3; round++) {
            var reply = new ByteArrayOutputStream();
            try (var hit = Zhit.connect(addresses)) {
                hit.ask(new ByteArrayInputStream(LARGE), reply);
            }
            assert Arrays.equals(reply.toByteArray(), LARGE);
        }
    }

    private static void interruptEndsTheHit(String address) throws IOException {
        try (var hit = Zhit.connect(address)) {
            Thread.currentThread().interrupt();
            fails(Zhit.Lost.class, () -> hit.ask(new byte[1]));
            assert Thread.interrupted();
            fails(Zhit.Lost.class, () -> hit.ask(new byte[1]));
        }
    }

    private static void silentHostEndsAtTheDeadlineOrAtClose() throws Exception {
        try (var silent = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
            String address = "tcp://127.0.0.1:" + silent.getLocalPort();
            Zhit closed = Zhit.connect(address);
            var waiting = new FutureTask<>(() -> fails(Zhit.Lost.class, () -> closed.ask(new byte[1])));
            new Thread(waiting).start();
            try (var connection = silent.accept()) {
                connection.getInputStream().read();
                closed.close();
                assert waiting.get().reason.contains("closed") && waiting.get().mayHaveRun == 1 : waiting.get();
            }
            try (var hit = Zhit.builder(address).deadline(Duration.ofMillis(50)).connect()) {
                Zhit.Lost lost = fails(Zhit.Lost.class, () -> hit.ask(LARGE));
                assert lost.reason.contains("deadline of 50ms") && lost.code == 6 : lost;
            }
        }
    }

    private static void assertSlotIsFree(String address) throws IOException {
        try (var hit = Zhit.connect(address)) {
            assert Arrays.equals(hit.ask(LARGE), LARGE);
        }
    }

    private static Void ask(Zhit hit, InputStream request, OutputStream reply) throws IOException {
        hit.ask(request, reply);
        return null;
    }

    private static <T> T fails(Class<T> kind, Callable<?> call) {
        try {
            call.call();
        } catch (Exception error) {
            if (!kind.isInstance(error)) {
                throw new AssertionError("expected " + kind, error);
            }
            return kind.cast(error);
        }
        throw new AssertionError("expected " + kind);
    }
}
