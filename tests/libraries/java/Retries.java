import java.io.BufferedInputStream;
import java.io.ByteArrayInputStream;
import java.io.DataInputStream;
import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Random;
import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;

/** A page of test_calls.py: java -ea Retries ADDRESS BUSY. The first listener has the class Store, and the second has no worker. */
final class Retries {
    private static final byte[] DATA = new byte[3_000_000];
    private static final int SKIPPED = 7;
    private static final int DEADLINE_MILLIS = 400;

    public static void main(String[] words) throws Exception {
        new Random(1).nextBytes(DATA);
        Path path = Files.write(Path.of("upload"), DATA);
        for (InputStream plain : List.of(new ByteArrayInputStream(DATA), new FileInputStream("upload"), Files.newInputStream(path))) {
            plain.readNBytes(SKIPPED);
            thrown(Zhit.Busy.class, () -> ask(words[1], plain));
            thrown(Zhit.Busy.class, () -> ask(words[1] + "," + words[1], plain));
            thrown(Zhit.Busy.class, () -> Zhit.connect(words[1]).call("upload", plain));
            assert Arrays.equals(plain.readAllBytes(), Arrays.copyOfRange(DATA, SKIPPED, DATA.length)) : plain;
        }
        keepsTheMark(words[1]);
        leavesASubclassAlone(words[1]);
        callsWithAWrapper(words[0], words[1]);
        assert requests(new ByteArrayInputStream(new byte[1]), null).equals(List.of("call"));
        assert requests(wrapped(new byte[1]), null).equals(List.of("list", "call"));
        thrown(Zhit.Lost.class, () -> requests(wrapped(new byte[1]), Duration.ofMillis(DEADLINE_MILLIS)));
        hangsUpIfCancelledWithoutASlot();
        System.out.println("done");
    }

    private static void keepsTheMark(String busy) throws Exception {
        var array = new ByteArrayInputStream(DATA);
        array.readNBytes(SKIPPED);
        thrown(Zhit.Busy.class, () -> ask(busy, array));
        array.reset();
        assert array.available() == DATA.length;
    }

    private static void leavesASubclassAlone(String busy) throws Exception {
        var subclass = new ByteArrayInputStream(DATA) {
            @Override
            public synchronized void reset() {
                throw new AssertionError("the client has moved a stream that is not plain");
            }
        };
        thrown(Zhit.Busy.class, () -> ask(busy, subclass));
    }

    private static void callsWithAWrapper(String address, String busy) throws Exception {
        InputStream upload = wrapped(DATA);
        thrown(Zhit.Busy.class, () -> Zhit.connect(busy).call("upload", upload));
        try (var hit = Zhit.connect(address)) {
            assert hit.call(int.class, "upload", upload) == DATA.length;
            Zhit.Lost lost = thrown(Zhit.Lost.class, () -> hit.call("crash"));
            assert lost.answered == 1 && lost.mayHaveRun == 2 : "the hidden request was counted";
        }
    }

    /** A listener ignores the frame C until the Hit has a slot. */
    private static void hangsUpIfCancelledWithoutASlot() throws Exception {
        var control = new Zhit.Control();
        try (var listener = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"));
                var hit = Zhit.builder("tcp://127.0.0.1:" + listener.getLocalPort()).keepConnection(false).connect()) {
            var call = new FutureTask<>(() -> thrown(Zhit.Lost.class, () -> hit.call("upload", wrapped(DATA), control)));
            new Thread(call).start();
            try (var link = listener.accept(); var input = new DataInputStream(link.getInputStream())) {
                assert input.read() == 'E';
                input.readNBytes(input.readInt());
                control.cancel();
                assert input.read() < 0 : "the call still waits for a slot";
            }
            assert call.get().mayHaveRun == 0;
        }
    }

    /** Returns what a call sends to a mock listener. The mock fails a list. With a deadline, each reply takes two thirds of it. */
    private static List<String> requests(InputStream upload, Duration deadline) throws Exception {
        try (var listener = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
            var mock = new FutureTask<>(() -> answer(listener, deadline == null ? 0 : deadline.toMillis() * 2 / 3));
            new Thread(mock).start();
            var builder = Zhit.builder("tcp://127.0.0.1:" + listener.getLocalPort()).keepConnection(false);
            try (var hit = (deadline == null ? builder : builder.deadline(deadline)).connect()) {
                hit.call("upload", upload);
            }
            return mock.get();
        }
    }

    private static List<String> answer(ServerSocket listener, long millis) throws IOException, InterruptedException {
        List<String> actions = new ArrayList<>();
        try (var link = listener.accept(); var input = new DataInputStream(link.getInputStream())) {
            for (int type = input.read(); type >= 0; type = input.read()) {
                String payload = new String(input.readNBytes(input.readInt()), StandardCharsets.UTF_8);
                if (payload.startsWith("{\"do\":")) {
                    actions.add(payload.split("\"")[3]);
                }
                if (type == 'E') {
                    Thread.sleep(millis);
                    String reply = actions.equals(List.of("list")) ? "F\0\0\0\13\0\0\0\1no list" : "E\0\0\0\14{\"value\":1}\n";
                    link.getOutputStream().write(reply.getBytes(StandardCharsets.UTF_8));
                }
            }
        }
        return actions;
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
