import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

/** A call lets go of the caller's streams. Each scenario plays the listener itself: java -ea Uploads. */
final class Uploads implements AutoCloseable {
    private static final int QUIET_MILLIS = 250; // How long a scenario watches for something that must not happen.

    private final ServerSocket listener = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"));
    private final Zhit.Builder builder = Zhit.builder("tcp://127.0.0.1:" + listener.getLocalPort());
    private final Zhit.Control control = new Zhit.Control();
    private final CompletableFuture<Void> stalled = new CompletableFuture<>();
    private final CompletableFuture<Void> resumed = new CompletableFuture<>();
    private final CompletableFuture<Void> usedAgain = new CompletableFuture<>();
    private final CompletableFuture<String> outcome = new CompletableFuture<>();
    private final AtomicInteger uses = new AtomicInteger();
    private final InputStream body = new InputStream() {
        @Override
        public int read() {
            throw new UnsupportedOperationException();
        }

        @Override
        public int read(byte[] bytes, int offset, int length) {
            stall();
            return 1;
        }
    };
    private Zhit hit;
    private Thread caller;
    private Socket link;

    private Uploads() throws IOException {
    }

    public static void main(String[] words) throws Exception {
        for (String ending : new String[] {"Lost", "Failed", "reply"}) {
            run(test -> test.waitsForTheRead(test.body, ending));
            run(test -> {
                test.builder.waitForStreams(false);
                test.leavesTheReadPending(ending);
            });
        }
        run(test -> {
            System.setIn(test.body);
            test.leavesTheReadPending("Lost");
        });
        run(test -> {
            System.setIn(test.body);
            test.builder.waitForStreams(true);
            test.waitsForTheRead(test.body, "Lost");
        });
        run(test -> test.stopsWaiting(same -> same.control.cancel()));
        run(test -> test.stopsWaiting(same -> same.caller.interrupt()));
        run(test -> test.stopsWaiting(same -> same.hit.close()));
        run(Uploads::stopsWaitingAtTheDeadline);
        run(Uploads::waitsForTheWrite);
        run(Uploads::startsNoWriteAfterTheCall);
        System.out.println("done");
    }

    private static void run(Step scenario) throws Exception {
        try (var test = new Uploads()) {
            scenario.run(test);
        }
    }

    private void waitsForTheRead(InputStream source, String ending) throws Exception {
        upload(source, ending);
        assert !happens(outcome) : "the call ended during a read: " + outcome.get();
        resumed.complete(null);
        expect(ending);
        assert uses.get() == 1 : uses;
    }

    private void leavesTheReadPending(String ending) throws Exception {
        upload(body, ending);
        expect(ending);
    }

    private void stopsWaiting(Step cancel) throws Exception {
        upload(body, "Lost");
        cancel.run(this);
        expect("Lost");
    }

    private void stopsWaitingAtTheDeadline() throws Exception {
        builder.deadline(Duration.ofMillis(QUIET_MILLIS));
        start(() -> hit.call("size", body));
        send('G', new byte[0]);
        CompletableFuture.anyOf(stalled, outcome).get(); // On a slow machine, the deadline comes first.
        link.close();
        expect("Lost");
    }

    private void waitsForTheWrite() throws Exception {
        download();
        end(6);
        assert !happens(outcome) : "the call ended during a write";
        resumed.complete(null);
        expect("Lost");
    }

    private void startsNoWriteAfterTheCall() throws Exception {
        download();
        hit.close();
        expect("Lost");
        resumed.complete(null);
        assert !happens(usedAgain) : "a write started after the call";
    }

    /** Ends the Hit during a read, and returns once the client has closed the connection. */
    private void upload(InputStream source, String ending) throws Exception {
        start(() -> {
            hit.ask(source, OutputStream.nullOutputStream(), control);
            return "reply";
        });
        send('G', new byte[0]);
        stalled.get();
        if (ending.equals("Lost")) {
            end(6);
        } else {
            send(ending.equals("Failed") ? 'F' : 'E', ByteBuffer.allocate(4).putInt(124).array());
            end(124);
        }
        link.getInputStream().readAllBytes();
    }

    /** Returns during the write of the first of two pieces. */
    private void download() throws Exception {
        var sink = new OutputStream() {
            @Override
            public void write(int value) {
                stall();
            }
        };
        start(() -> hit.call("pages", new Zhit.Into(sink), control));
        send('D', "{\"piece\":1}\na{\"piece\":1}\nb".getBytes(StandardCharsets.UTF_8));
        stalled.get();
    }

    private void start(Callable<Object> call) throws IOException {
        hit = builder.connect();
        link = listener.accept();
        caller = new Thread(() -> {
            try {
                outcome.complete(String.valueOf(call.call()));
            } catch (Exception error) {
                outcome.complete(error.getClass().getSimpleName());
            }
        });
        caller.start();
    }

    /** Like Tomcat's streams, this ignores interrupts. */
    private void stall() {
        (uses.incrementAndGet() == 1 ? stalled : usedAgain).complete(null);
        resumed.join();
    }

    private void end(int code) throws IOException {
        send('X', ByteBuffer.allocate(20).putInt(code).array());
    }

    private void send(char type, byte[] payload) throws IOException {
        link.getOutputStream().write(ByteBuffer.allocate(5 + payload.length).put((byte) type).putInt(payload.length).put(payload).array());
    }

    private void expect(String expected) throws Exception {
        assert outcome.get().equals(expected) : "expected " + expected + ", got " + outcome.get();
    }

    private static boolean happens(CompletableFuture<?> event) {
        return event.thenApply(value -> true).completeOnTimeout(false, QUIET_MILLIS, TimeUnit.MILLISECONDS).join();
    }

    @Override
    public void close() throws IOException {
        resumed.complete(null);
        hit.close();
        link.close();
        listener.close();
    }

    private interface Step {
        void run(Uploads test) throws Exception;
    }
}
