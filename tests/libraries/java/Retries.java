import java.io.BufferedInputStream;
import java.io.ByteArrayInputStream;
import java.io.DataInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.List;
import java.util.Random;
import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;

/** A page of test_calls.py: java -ea Retries ADDRESS BUSY. The first listener has the class Store, and the second has no worker. */
final class Retries {
    private static final byte[] DATA = new byte[3_000_000];
    private static final byte[] ANNOUNCE = "announce=1\n".getBytes(StandardCharsets.UTF_8);
    private static final int SKIPPED = 7;

    public static void main(String[] words) throws Exception {
        new Random(1).nextBytes(DATA);
        Path path = Files.write(Path.of("upload"), DATA);
        for (InputStream source : List.of(new ByteArrayInputStream(DATA), Files.newInputStream(path), wrapped(DATA))) {
            source.readNBytes(SKIPPED);
            thrown(Zhit.Busy.class, () -> ask(words[1], source));
            thrown(Zhit.Busy.class, () -> ask(words[1] + "," + words[1], source));
            thrown(Zhit.Busy.class, () -> Zhit.connect(words[1]).call("upload", source));
            assert Arrays.equals(source.readAllBytes(), Arrays.copyOfRange(DATA, SKIPPED, DATA.length)) : source;
        }
        try (var hit = Zhit.connect(words[1] + "," + words[0])) {
            assert hit.call(byte[].class, "echo", DATA, new Zhit.Control()).length == DATA.length;
        }
        retriesACall(words[0], words[1]);
        hangsUpIfCancelledWithoutASlot();
        keepsALargeRequestUntilItHasASlot();
        System.out.println("done");
    }

    private static void retriesACall(String address, String busy) throws Exception {
        InputStream upload = wrapped(DATA);
        thrown(Zhit.Busy.class, () -> Zhit.connect(busy).call("upload", upload));
        try (var hit = Zhit.connect(address)) {
            assert hit.call(int.class, "upload", upload) == DATA.length;
            Zhit.Lost lost = thrown(Zhit.Lost.class, () -> hit.call("crash"));
            assert lost.answered == 1 && lost.mayHaveRun == 2 : "the client sent a request besides the caller's";
        }
    }

    /** A listener ignores the frame C until the Hit has a slot. */
    private static void hangsUpIfCancelledWithoutASlot() throws Exception {
        var control = new Zhit.Control();
        InputStream upload = wrapped(DATA);
        try (var listener = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"));
                var hit = Zhit.builder("tcp://127.0.0.1:" + listener.getLocalPort()).keepConnection(false).connect()) {
            var call = new FutureTask<>(() -> thrown(Zhit.Lost.class, () -> hit.call("upload", upload, control)));
            new Thread(call).start();
            try (var link = listener.accept(); var input = new DataInputStream(link.getInputStream())) {
                assert input.read() == 'H';
                input.readNBytes(input.readInt());
                control.cancel();
                assert input.read() < 0 : "the call still waits for a slot";
            }
            assert call.get().mayHaveRun == 0 && upload.available() == DATA.length;
        }
    }

    /** The listener could not see the frame C behind it. This request fits into the socket, so it would be complete. */
    private static void keepsALargeRequestUntilItHasASlot() throws Exception {
        var control = new Zhit.Control();
        try (var listener = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"));
                var hit = Zhit.builder("tcp://127.0.0.1:" + listener.getLocalPort()).keepConnection(false).connect()) {
            var call = new FutureTask<>(() -> thrown(Zhit.Lost.class, () -> hit.ask(new byte[70_000], control)));
            new Thread(call).start();
            try (var link = listener.accept(); var input = new DataInputStream(link.getInputStream())) {
                assert input.read() == 'H' && Arrays.equals(input.readNBytes(input.readInt()), ANNOUNCE);
                control.cancel();
                assert input.read() < 0 : "the request was sent";
            }
            assert call.get().mayHaveRun == 0;
        }
    }

    private static InputStream wrapped(byte[] bytes) {
        return new BufferedInputStream(new ByteArrayInputStream(bytes));
    }

    private static Void ask(String addresses, InputStream upload) throws IOException {
        try (var hit = Zhit.connect(addresses)) {
            hit.ask(upload, OutputStream.nullOutputStream());
        }
        return null;
    }

    static <T> T thrown(Class<T> type, Callable<?> work) {
        try {
            work.call();
        } catch (Exception error) {
            assert type.isInstance(error) : error;
            return type.cast(error);
        }
        throw new AssertionError("expected " + type);
    }
}
