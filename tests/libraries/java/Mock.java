import java.io.ByteArrayOutputStream;
import java.io.DataInputStream;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;

/** A listener that reads one request, answers with the given frames, and disconnects. */
final class Mock implements AutoCloseable {
    private final ServerSocket listener = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"));
    private final FutureTask<String> request;

    Mock(byte[]... frames) throws IOException {
        request = new FutureTask<>(() -> serve(frames));
        var thread = new Thread(request);
        thread.setDaemon(true);
        thread.start();
    }

    static byte[] frame(char type, String text) {
        return ByteBuffer.allocate(5 + text.length()).put((byte) type).putInt(text.length()).put(text.getBytes(StandardCharsets.UTF_8)).array();
    }

    Zhit.Builder builder() {
        return Zhit.builder("tcp://127.0.0.1:" + listener.getLocalPort()).keepConnection(false);
    }

    /** Returns the options, if any, and then the request. */
    String request() throws ExecutionException, InterruptedException {
        return request.get();
    }

    @Override
    public void close() throws IOException {
        listener.close();
    }

    private String serve(byte[]... frames) throws IOException {
        try (var link = listener.accept()) {
            var input = new DataInputStream(link.getInputStream());
            var bytes = new ByteArrayOutputStream();
            for (int type = 0; type != 'E';) {
                type = input.readByte();
                bytes.write(input.readNBytes(input.readInt()));
            }
            for (byte[] frame : frames) {
                link.getOutputStream().write(frame);
            }
            return bytes.toString(StandardCharsets.UTF_8);
        }
    }
}
