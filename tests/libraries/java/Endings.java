import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/** How a Hit ends: java -ea Endings class|native ADDRESS. The server is Orders with one slot, or dotnet/library.cpp. */
final class Endings {
    private static final InputStream CUT = new InputStream() {
        @Override
        public int read() throws IOException {
            throw new EOFException("the visitor has left");
        }
    };
    private static final byte[] HANDLE = frame('E', "{\"value\":{\"$\":\"handle\",\"v\":1,\"class\":\"native:Page\"}}\n");

    private static String address;

    public static void main(String[] words) throws Exception {
        address = words[1];
        if (words[0].equals("class")) {
            onlyANormalEndCommits();
            aNormalEndThatCannotCommitThrows();
            aCallThatStillRunsPreventsTheCommit();
            aClassWithExitNeedsWith();
            onlyTheLastHitOfASessionMayUseWith();
        } else {
            closeWaitsForDestructors();
        }
        System.out.println("done");
    }

    private static void onlyANormalEndCommits() throws Exception {
        try (var hit = Zhit.connect(address)) {
            assert hit.with(() -> hit.call(String.class, "name"), Zhit.named("name", "tea")).equals("tea");
        }
        expect("commit");
        var own = new TimeoutException();
        assert fails(TimeoutException.class, hit -> {
            throw own;
        }) == own && own.getSuppressed().length == 0;
        expect("RuntimeError");
        Zhit patient = Zhit.connect(address);
        patient.with(() -> {
            Retries.thrown(Zhit.Raised.class, () -> patient.call("missing"));
        });
        expect("commit");
    }

    private static void aNormalEndThatCannotCommitThrows() throws Exception {
        fails(Zhit.Lost.class, hit -> Retries.thrown(EOFException.class, () -> hit.call("size", CUT)));
        expect("Lost");
        fails(Zhit.Lost.class, Zhit::close);
        expect("RuntimeError");
        assert Retries.thrown(Zhit.Raised.class, () -> Zhit.connect(address).with(() -> 1, "unsaveable")).is("OSError");
        expect("commit");
        byte[] opened = frame('E', "{\"value\":null,\"close\":true,\"exit\":true}\n");
        withMock(hit -> {
            Zhit.Lost lost = Retries.thrown(Zhit.Lost.class, () -> hit.with(() -> Retries.thrown(Zhit.Failed.class, () -> hit.call("slow"))));
            assert lost.reason.startsWith("cannot commit") && lost.reason.endsWith("error outside with") : lost;
        }, opened, failure(124), frame('E', "{\"value\":null}\n"));
    }

    private static void aCallThatStillRunsPreventsTheCommit() throws Exception {
        var isReading = new CompletableFuture<Void>();
        var end = new CompletableFuture<Integer>().completeOnTimeout(-1, 20, TimeUnit.SECONDS); // In case `with` waits for the call.
        var slow = new InputStream() {
            @Override
            public int read() {
                isReading.complete(null);
                return end.join();
            }
        };
        Zhit.Lost lost = fails(Zhit.Lost.class, hit -> {
            new Thread(new FutureTask<>(() -> hit.call("size", slow))).start();
            isReading.join();
        });
        end.complete(-1);
        assert lost.reason.contains("still running") : lost;
        expect("Lost");
    }

    private static void aClassWithExitNeedsWith() throws Exception {
        isRefused(Zhit::open, "Lost");
        isRefused(hit -> hit.call("name"), "commit"); // It creates no instance, so the last __exit__ is still that of `expect`.
    }

    private static void isRefused(Step first, String outcome) throws Exception {
        try (var hit = Zhit.connect(address)) {
            assert thrown(IllegalStateException.class, hit, first).getMessage().contains("hit.with");
            expect(outcome);
            Retries.thrown(Zhit.Lost.class, () -> hit.call("name"));
        }
    }

    private static void onlyTheLastHitOfASessionMayUseWith() throws Exception {
        String key;
        try (var hit = Zhit.builder(address).ttl("10m").connect().open("tea")) {
            key = hit.key;
        }
        Zhit last = Zhit.builder(address).hit(key).connect();
        assert last.with(() -> last.call("name")).equals("tea");
        expect("commit");
        Zhit session = Zhit.builder(address).ttl("10m").connect();
        Retries.thrown(IllegalStateException.class, () -> session.with(() -> 1));
        Zhit.builder(address).hit(session.key).connect().close();
        expect("Lost");
    }

    private static void closeWaitsForDestructors() throws Exception {
        withMock(hit -> {
            hit.call("typeset");
            assert thrown(Zhit.Lost.class, hit, Zhit::close).code == 6;
        }, HANDLE, end(6));
        withMock(hit -> hit.call("typeset"), HANDLE, end(124));
        for (byte[] stop : List.of(failure(124), failure(125), end(6))) {
            withMock(hit -> {
                hit.call("typeset");
                Retries.thrown(Zhit.ZhitException.class, () -> hit.call("slow"));
            }, HANDLE, stop, end(6));
        }
        try (var hit = Zhit.connect(address)) {
            hit.call("typeset", List.of());
            Retries.thrown(EOFException.class, () -> hit.call("rest", CUT));
        }
        Zhit hit = Zhit.connect(address);
        Retries.thrown(Zhit.Lost.class, () -> hit.with(() -> hit.call("fuse")));
    }

    /** Runs the step in `with`, which must throw. */
    private static <T> T fails(Class<T> type, Step work) throws IOException {
        try (var hit = Zhit.connect(address)) {
            return thrown(type, hit, same -> same.with(() -> work.run(same)));
        }
    }

    private static <T> T thrown(Class<T> type, Zhit hit, Step step) {
        return Retries.thrown(type, () -> {
            step.run(hit);
            return null;
        });
    }

    /** Checks what the last __exit__ got. With one slot, this Hit begins only after that. */
    private static void expect(String outcome) throws IOException {
        Zhit hit = Zhit.connect(address);
        Object last = hit.with(() -> hit.call("last_outcome"));
        assert last.equals(outcome) : last;
    }

    /** Runs the step and closes its Hit, while a mock listener answers with these frames. */
    private static void withMock(Step step, byte[]... frames) throws Exception {
        try (var listener = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
            Zhit hit = Zhit.builder("tcp://127.0.0.1:" + listener.getLocalPort()).keepConnection(false).connect();
            try (var link = listener.accept(); hit) {
                for (byte[] frame : frames) {
                    link.getOutputStream().write(frame);
                }
                step.run(hit);
            }
        }
    }

    private static byte[] frame(char type, String text) {
        return ByteBuffer.allocate(5 + text.length()).put((byte) type).putInt(text.length()).put(text.getBytes(StandardCharsets.UTF_8)).array();
    }

    private static byte[] failure(int code) {
        return ByteBuffer.allocate(9).put((byte) 'F').putInt(4).putInt(code).array();
    }

    private static byte[] end(int code) {
        return ByteBuffer.allocate(25).put((byte) 'X').putInt(20).putInt(code).putLong(1).putLong(1).array();
    }

    private interface Step {
        void run(Zhit hit) throws Exception;
    }
}
