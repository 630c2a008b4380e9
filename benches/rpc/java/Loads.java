import java.io.InputStream;
import java.io.OutputStream;
import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Scanner;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.IntStream;

/** One turn of a client in Java. measure.py describes the commands. */
record Loads(Server server, int size, double seconds, boolean checksAll) {
    static final int PIECE_BYTES = 1_000_000;
    private static final int PERIOD = 250;
    static final int CALLS = 5;
    private static final byte[] PATTERN = pattern(PIECE_BYTES + PERIOD);
    private static final ExecutorService THREADS = Executors.newCachedThreadPool();

    record Article(int number, String title, double price, boolean available) { }

    interface Cart extends AutoCloseable {
        double put(String title, int amount, double price) throws Exception;
        List<Article> catalog() throws Exception;
        double[] halve(double[] values) throws Exception;
        ByteBuffer echo(byte[] body) throws Exception;
        long upload(InputStream source) throws Exception;
        void download(long size, OutputStream target) throws Exception;
    }

    interface Server {
        Cart open() throws Exception;

        /** Runs a web request whose calls don't wait for each other, and returns the last result. */
        default double together() throws Exception {
            throw new UnsupportedOperationException("cannot send the calls of this client together");
        }
    }

    static void serve(Server... servers) throws Exception {
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1); // Otherwise the other threads would keep the process alive.
        });
        System.out.println("null");
        for (var lines = new Scanner(System.in); lines.hasNextLine();) {
            String[] words = lines.nextLine().split("[\\[\\]\", ]+");
            var server = servers[Integer.parseInt(words[5])];
            var turn = new Loads(server, Integer.parseInt(words[2]), Double.parseDouble(words[3]), Boolean.parseBoolean(words[4]));
            System.out.println(turn.measure(words[1]));
        }
        System.exit(0);
    }

    private double measure(String load) throws Exception {
        if (load.equals("pages")) {
            return time(this::page, size);
        }
        if (load.equals("together")) {
            return time(() -> server.together() == CALLS, size);
        }
        try (var cart = server.open()) {
            return time(operation(load, cart), 1);
        }
    }

    private boolean page() throws Exception {
        try (var cart = server.open()) {
            double sum = 0;
            for (int call = 0; call < CALLS; call++) {
                sum = cart.put("tea", 4, 0.25);
            }
            return sum == CALLS;
        }
    }

    /** The operation returns whether its result is right. */
    private Callable<Boolean> operation(String load, Cart cart) {
        var count = new AtomicLong();
        switch (load) {
            case "call":
                return () -> cart.put("tea", 4, 0.25) == count.incrementAndGet();
            case "records":
                var articles = IntStream.range(0, size).mapToObj(n -> new Article(n, "article " + n, n / 7.0, n % 3 == 0)).toList();
                return () -> checksAll ? cart.catalog().equals(articles) : cart.catalog().size() == size;
            case "doubles":
                double[] values = IntStream.range(0, size).mapToDouble(n -> n / 7.0).toArray();
                double[] halves = Arrays.stream(values).map(value -> value / 2).toArray();
                return () -> checksAll ? Arrays.equals(cart.halve(values), halves) : cart.halve(values).length == size;
            case "echo":
                byte[] body = pattern(size);
                return () -> checksAll ? cart.echo(body).equals(ByteBuffer.wrap(body)) : cart.echo(body).remaining() == size;
            case "upload":
                return () -> cart.upload(new Source()) == count.addAndGet(size);
            case "download":
                return () -> {
                    var target = new Target();
                    cart.download(size, target);
                    return target.position == size;
                };
            default:
                throw new IllegalArgumentException("cannot find the load " + load);
        }
    }

    private double time(Callable<Boolean> operation, int threads) throws Exception {
        long start = System.nanoTime();
        Callable<Integer> repeat = () -> {
            int count = 0;
            do {
                if (!operation.call()) {
                    throw new IllegalStateException("cannot measure: a result is wrong");
                }
                count++;
            } while (System.nanoTime() - start < seconds * 1e9);
            return count;
        };
        int total = 0;
        for (var count : THREADS.invokeAll(Collections.nCopies(threads, repeat))) {
            total += count.get();
        }
        return (System.nanoTime() - start) / 1e9 / total;
    }

    private static byte[] pattern(int length) {
        byte[] bytes = new byte[length];
        for (int position = 0; position < length; position++) {
            bytes[position] = (byte) (position % PERIOD);
        }
        return bytes;
    }

    /** Copies each byte once, as a file does. */
    private final class Source extends InputStream {
        private int position;

        @Override public int read() {
            return position < size ? position++ % PERIOD : -1;
        }

        @Override public int read(byte[] buffer, int start, int room) {
            int length = Math.min(Math.min(room, PIECE_BYTES), size - position);
            System.arraycopy(PATTERN, position % PERIOD, buffer, start, length);
            position += length;
            return length == 0 && room > 0 ? -1 : length;
        }
    }

    /** Counts a piece only if its first and last byte are right. */
    private static final class Target extends OutputStream {
        private int position;

        @Override public void write(int value) {
            write(new byte[] {(byte) value}, 0, 1);
        }

        @Override public void write(byte[] piece, int start, int length) {
            int last = length - 1;
            if (length > 0 && piece[start] == PATTERN[position % PERIOD] && piece[start + last] == PATTERN[(position + last) % PERIOD]) {
                position += length;
            }
        }
    }
}
