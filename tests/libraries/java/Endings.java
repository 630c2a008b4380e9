import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.logging.Logger;

/** What close says if the work was not kept: java -ea Endings class|native ADDRESS. The server is Orders, or dotnet/library.cpp. */
final class Endings {
    private static final Logger LOGGER = Logger.getLogger("zhit");
    private static final List<String> WARNINGS = new ArrayList<>();
    private static final InputStream CUT = new InputStream() {
        @Override
        public int read() throws IOException {
            throw new EOFException("the visitor has left");
        }
    };

    public static void main(String[] words) throws IOException {
        LOGGER.setFilter(entry -> !WARNINGS.add(entry.getMessage()));
        if (words[0].equals("class")) {
            rollBack(words[1]);
        } else {
            loseObjects(words[1]);
        }
        System.out.println("done");
    }

    private static void rollBack(String address) throws IOException {
        Zhit committed = Zhit.connect(address).open();
        committed.close();
        committed.close();
        try (var hit = Zhit.connect(address).open()) {
            Retries.thrown(EOFException.class, () -> hit.call("size", CUT));
            Retries.thrown(Zhit.Lost.class, () -> hit.call("earlier"));
        }
        expect();
        for (int page = 0; page < 2; page++) {
            try (var hit = Zhit.connect(address).open()) {
                Retries.thrown(EOFException.class, () -> hit.call("size", CUT));
            }
        }
        expect("may roll back");
    }

    private static void loseObjects(String address) throws IOException {
        closeAfterEnd(124);
        expect();
        closeAfterEnd(6);
        expect("may not have run");
        try (var hit = Zhit.connect(address)) {
            hit.call("typeset", List.of());
            Retries.thrown(EOFException.class, () -> hit.call("rest", CUT));
        }
        expect("cannot wait for the destructors");
    }

    /** A mock listener returns a handle, and then ends the Hit with this code. */
    private static void closeAfterEnd(int code) throws IOException {
        byte[] reply = "{\"value\":{\"$\":\"handle\",\"v\":1,\"class\":\"native:Page\"}}\n".getBytes(StandardCharsets.UTF_8);
        var frames = ByteBuffer.allocate(reply.length + 30).put((byte) 'E').putInt(reply.length).put(reply);
        frames.put((byte) 'X').putInt(20).putInt(code).putLong(1).putLong(1);
        try (var listener = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
            Zhit hit = Zhit.builder("tcp://127.0.0.1:" + listener.getLocalPort()).keepConnection(false).connect();
            try (var link = listener.accept(); hit) {
                link.getOutputStream().write(frames.array());
                hit.call("typeset");
            }
        }
    }

    private static void expect(String... texts) {
        assert WARNINGS.size() == texts.length && (texts.length == 0 || WARNINGS.get(0).contains(texts[0])) : WARNINGS;
        WARNINGS.clear();
    }
}
