import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.SocketTimeoutException;
import java.util.concurrent.TimeUnit;

/** The order in which Hits try two mock listeners, one of which has refused a connection: java -ea Setbacks. */
final class Setbacks {
    private static final long DELAY_NANOS = TimeUnit.SECONDS.toNanos(5);
    private static final int BACKLOG = 1000;

    public static void main(String[] words) throws Exception {
        int port;
        try (var reserved = listen(0)) {
            port = reserved.getLocalPort();
        }
        String flaky = "tcp://127.0.0.1:" + port;
        Retries.thrown(IOException.class, () -> Zhit.connect(flaky));
        try (var back = listen(port)) {
            Zhit.connect(flaky).close(); // It is never skipped.
            assert wasDialled(back);
        }
        long start = System.nanoTime();
        Retries.thrown(IOException.class, () -> Zhit.connect(flaky));
        try (var back = listen(port); var steady = listen(0)) {
            do {
                assert System.nanoTime() - start < 6 * DELAY_NANOS : "the address never gets its share again";
                Thread.sleep(20); // Limits the rate of connections.
                Zhit.connect(flaky + ",tcp://127.0.0.1:" + steady.getLocalPort()).close();
            } while (wasDialled(steady) || !wasDialled(back));
            assert System.nanoTime() - start >= DELAY_NANOS : "the address came first too soon";
        }
        System.out.println("done");
    }

    private static ServerSocket listen(int port) throws IOException {
        return new ServerSocket(port, BACKLOG, InetAddress.getByName("127.0.0.1"));
    }

    private static boolean wasDialled(ServerSocket listener) throws IOException {
        listener.setSoTimeout(1000);
        try {
            listener.accept().close();
            return true;
        } catch (SocketTimeoutException error) {
            return false;
        }
    }
}
