import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.concurrent.locks.LockSupport;
import java.util.zip.Adler32;

/** The driver of the conformance tests for Zhit.java. The README of the tests describes its commands. */
final class Driver {
    private static final int PERIOD = 251;

    private Zhit hit;

    public static void main(String[] unused) throws IOException {
        var driver = new Driver();
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.US_ASCII));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            System.out.println(driver.answer(line.split(" ")));
        }
    }

    private String answer(String[] words) {
        try {
            return run(words);
        } catch (Zhit.Failed error) {
            return "failed " + Integer.toUnsignedString(error.code) + " " + hex(error.reason);
        } catch (Zhit.Busy error) {
            return "busy " + error.code + " " + hex(error.reason);
        } catch (Zhit.Lost error) {
            return String.join(" ", "lost", Integer.toUnsignedString(error.code), Long.toUnsignedString(error.answered),
                    Long.toUnsignedString(error.mayHaveRun), hex(error.reason));
        } catch (IOException | IllegalArgumentException error) {
            return "error " + hex(error.getMessage());
        }
    }

    private String run(String[] words) throws IOException {
        var sum = new Sum();
        switch (words[0]) {
            case "abilities":
                return "abilities tls progress cancel trickle keep announce verdict";
            case "open":
                hit = open(words);
                return "ok";
            case "ask":
                return "reply " + hex(hit.ask(bytes(words[1])));
            case "large":
                sum.write(hit.ask(new Pieces(Long.parseLong(words[1]), Integer.MAX_VALUE).readAllBytes()));
                return sum.toString();
            case "stream":
                hit.ask(new Pieces(Long.parseLong(words[1]), Integer.parseInt(words[2])), sum);
                return sum.toString();
            case "trickle":
                hit.ask(new Trickle(), sum);
                return sum.toString();
            case "watch":
                return "reply " + hex(hit.ask(bytes(words[1]), new Zhit.Control().onProgress(Driver::printProgress)));
            case "cancel":
                var control = new Zhit.Control();
                return "reply " + hex(hit.ask(bytes(words[1]), control.onProgress((done, total, text) -> control.cancel())));
            case "key":
                return "key " + hex(hit.key);
            case "close":
                if (hit != null) {
                    hit.close();
                }
                return "ok";
            default:
                throw new IllegalStateException("unknown command " + words[0]);
        }
    }

    private static void printProgress(long done, long total, String text) {
        System.out.println("progress " + Long.toUnsignedString(done) + " " + Long.toUnsignedString(total) + " " + hex(text));
    }

    private static Zhit open(String[] words) throws IOException {
        Zhit.Builder builder = Zhit.builder(text(words[1]));
        for (int i = 2; i < words.length; i++) {
            String[] option = words[i].split("=");
            set(builder, option[0], option[1]);
        }
        return builder.connect();
    }

    private static Zhit.Builder set(Zhit.Builder builder, String name, String value) {
        switch (name) {
            case "label":
                return builder.label(text(value));
            case "pool":
                return builder.pool(text(value));
            case "hit":
                return builder.hit(text(value));
            case "certificate":
                return builder.certificate(text(value));
            case "ca":
                return builder.ca(text(value));
            case "wait":
                return builder.waitFor(Duration.ofMillis(Long.parseLong(value)));
            case "timeout":
                return builder.timeout(Duration.ofMillis(Long.parseLong(value)));
            case "ttl":
                return builder.ttl(Duration.ofMillis(Long.parseLong(value)));
            default:
                throw new IllegalStateException("unknown option " + name);
        }
    }

    private static byte[] bytes(String hex) {
        byte[] bytes = new byte[hex.length() / 2];
        for (int i = 0; i < bytes.length; i++) {
            bytes[i] = (byte) Integer.parseInt(hex, 2 * i, 2 * i + 2, 16);
        }
        return bytes;
    }

    static String text(String hex) {
        return new String(bytes(hex), StandardCharsets.UTF_8);
    }

    static String hex(String text) {
        return text == null ? "-" : hex(text.getBytes(StandardCharsets.UTF_8));
    }

    private static String hex(byte[] bytes) {
        var hex = new StringBuilder();
        for (byte one : bytes) {
            hex.append(Character.forDigit(one >> 4 & 15, 16)).append(Character.forDigit(one & 15, 16));
        }
        return bytes.length == 0 ? "-" : hex.toString();
    }

    /** The pattern, in pieces of a given size. */
    static final class Pieces extends InputStream {
        private final long length;
        private final int size;
        private long position;

        Pieces(long length, int size) {
            this.length = length;
            this.size = size;
        }

        @Override
        public int read() {
            return position < length ? (int) (position++ % PERIOD) : -1;
        }

        @Override
        public int read(byte[] bytes, int offset, int room) throws IOException {
            return super.read(bytes, offset, Math.min(room, size));
        }
    }

    /** An endless request, with one byte every 10 ms. */
    static final class Trickle extends InputStream {
        private static final long PAUSE_NANOS = 10_000_000;

        @Override
        public int read() {
            LockSupport.parkNanos(PAUSE_NANOS);
            return 0;
        }

        @Override
        public int read(byte[] bytes, int offset, int room) throws IOException {
            return super.read(bytes, offset, 1);
        }
    }

    /** The length and the Adler-32 of a reply. */
    static final class Sum extends OutputStream {
        private final Adler32 adler = new Adler32();
        private long length;

        @Override
        public void write(int one) {
            write(new byte[] {(byte) one}, 0, 1);
        }

        @Override
        public void write(byte[] bytes, int offset, int count) {
            adler.update(bytes, offset, count);
            length += count;
        }

        @Override
        public String toString() {
            return "sum " + length + " " + adler.getValue();
        }
    }
}
