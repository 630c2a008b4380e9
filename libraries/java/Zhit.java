// The client of zhit for Java 11 or later. Copy this file into your project, and add a line with your package if you use one.

import java.io.BufferedInputStream;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.Closeable;
import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.ConnectException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.net.SocketAddress;
import java.net.SocketException;
import java.net.SocketOption;
import java.net.SocketTimeoutException;
import java.nio.ByteBuffer;
import java.nio.CharBuffer;
import java.nio.channels.SocketChannel;
import java.nio.charset.CodingErrorAction;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.Collections;
import java.util.Deque;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CancellationException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.ReentrantLock;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.SSLSocketFactory;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;
import jdk.net.ExtendedSocketOptions;

/**
 * A Hit: one unit of work, such as a web page. All its requests run in order on one thread of the server.
 *
 * <p>{@code zhit listen tcl.sock --wait 5s} creates the socket. Then:
 *
 * <pre>{@code
 * try (var hit = Zhit.builder("tcl.sock").label(path).timeout(Duration.ofSeconds(10)).connect()) {
 *     byte[] reply = hit.ask("set x 20".getBytes(StandardCharsets.UTF_8));
 * }
 * }</pre>
 *
 * <p>To reach listeners on other machines, name all of them. If one is unreachable or busy, the client tries the next one:
 *
 * <pre>{@code
 * Zhit.builder("tls://alpha:7000,tls://beta:7000").certificate("web1.pem").ca("ca.pem").connect()
 * }</pre>
 *
 * <p>Threads may share a Hit. Their requests wait in turn.
 */
public final class Zhit implements Closeable {
    /** A longer label is cut to this number of bytes, because the listener keeps no more. */
    public static final int MAX_LABEL_BYTES = 256;

    /** The most bytes that {@link #ask(byte[])} can return. Read longer replies into a stream. */
    public static final int MAX_REPLY_BYTES = Integer.MAX_VALUE - 8;

    /** If a listener is busy after it has taken more bytes of a streamed request, the client tries no other address. */
    public static final int MAX_REPLAY_BYTES = 16 << 20;

    /** How long a listener may stay silent while the client connects. Then the client tries the next address. */
    public static final int CONNECT_MILLIS = 3000;

    private static final int MAX_CONTROL_BYTES = 65536; // The payload of all frames but D and E.
    private static final int HEAD_BYTES = 5;
    private static final int PIECE_BYTES = 65536; // A socket takes this much even if the other side does not read.
    private static final int NO_BROKER = 4;
    private static final int NO_SLOT = 5;
    private static final int CONNECTION_FAILED = 6;

    /**
     * The key that lets another page continue this Hit: see {@link Builder#hit}. It is null until the first reply, and without the option
     * {@link Builder#ttl(Duration) ttl}.
     */
    public volatile String key;

    private final Deque<Address> addresses;
    private final byte[] options;
    private final boolean endsSession;
    private final SSLSocketFactory tls;
    private final Duration deadline;
    private final ReentrantLock turn = new ReentrantLock();
    private volatile Connection connection;
    private volatile String abortReason;
    private volatile Future<?> awaitedSender;
    private long asked;
    private IOException over;

    private Zhit(String addresses, String options, SSLSocketFactory tls, Duration deadline) throws IOException {
        this.addresses = Address.parseAll(addresses);
        this.options = options.getBytes(StandardCharsets.UTF_8);
        this.endsSession = ("\n" + options).contains("\nhit=") && !("\n" + options).contains("\nttl=");
        this.tls = tls;
        this.deadline = deadline;
        if (this.options.length > MAX_CONTROL_BYTES) {
            throw new IllegalArgumentException(
                    "cannot use the options: they have " + this.options.length + " bytes, and the limit is " + MAX_CONTROL_BYTES);
        }
        connectNext(null);
    }

    /**
     * Begins to choose the options of a Hit.
     *
     * @param addresses paths of Unix sockets, {@code tcp://HOST:PORT} or {@code tls://HOST:PORT}, with commas between them
     * @return a builder, which can open any number of Hits
     */
    public static Builder builder(String addresses) {
        return new Builder(addresses);
    }

    /**
     * Opens a Hit without options.
     *
     * @param addresses as for {@link #builder}
     * @return the Hit
     * @throws IOException if an address is invalid, or none answers
     */
    public static Zhit connect(String addresses) throws IOException {
        return connect(addresses, "");
    }

    /**
     * Opens a Hit with options as text. TLS uses the files in {@code javax.net.ssl.keyStore} and {@code javax.net.ssl.trustStore}.
     *
     * @param addresses as for {@link #builder}
     * @param options one {@code key=value} on each line. Never put a visitor's text here, because it could add options: use {@link #builder}
     * @return the Hit
     * @throws IOException if an address is invalid, or none answers
     */
    public static Zhit connect(String addresses, String options) throws IOException {
        return new Zhit(addresses, options, null, null);
    }

    /**
     * Opens a Hit with options as text, and with files for TLS.
     *
     * @param addresses as for {@link #builder}
     * @param options as for {@link #connect(String, String)}
     * @param certificate as for {@link Builder#certificate}
     * @param ca as for {@link Builder#ca}
     * @return the Hit
     * @throws IOException if a file cannot be read, an address is invalid, or none answers
     * @throws GeneralSecurityException if a certificate or the key is invalid
     */
    public static Zhit connect(String addresses, String options, String certificate, String ca)
            throws IOException, GeneralSecurityException {
        return new Zhit(addresses, options, Pem.load(certificate, ca).getSocketFactory(), null);
    }

    /**
     * Sends a request, and returns its reply.
     *
     * @param request the bytes of the request
     * @return the whole reply
     * @throws Failed if this request has failed. The Hit goes on
     * @throws Busy if no slot was free in time
     * @throws Lost if the Hit has ended
     * @throws IOException only as one of these three
     */
    public byte[] ask(byte[] request) throws IOException {
        var reply = new WholeReply();
        ask(request, reply);
        return reply.toByteArray();
    }

    /**
     * Sends a request, and writes its reply to a stream as it arrives.
     *
     * @param request the bytes of the request
     * @param reply gets the reply, and stays open. After an exception, its bytes are invalid
     * @throws ZhitException as for {@link #ask(byte[])}
     * @throws IOException if the stream throws it. This ends the Hit
     */
    public void ask(byte[] request, OutputStream reply) throws IOException {
        ask(new Request(Objects.requireNonNull(request, "request"), null), reply);
    }

    /**
     * Sends a request in pieces, and writes its reply to a stream as it arrives.
     *
     * @param request is read to its end on another thread, and stays open
     * @param reply gets the reply, and stays open. After an exception, its bytes are invalid
     * @throws ZhitException as for {@link #ask(byte[])}
     * @throws IOException if one of the streams throws it. This ends the Hit
     */
    public void ask(InputStream request, OutputStream reply) throws IOException {
        ask(new Request(null, Objects.requireNonNull(request, "request")), reply);
    }

    private void ask(Request request, OutputStream reply) throws IOException {
        Objects.requireNonNull(reply, "reply");
        turn.lock();
        try {
            if (over != null) {
                throw over;
            }
            if (abortReason != null || turn.getHoldCount() > 1) {
                throw new Lost(abortReason != null ? abortReason : "cannot send a request within another one", asked, asked);
            }
            askInTurn(request, reply);
        } finally {
            turn.unlock();
        }
    }

    /**
     * Returns the key of this Hit.
     *
     * @return the field {@link #key}
     */
    public String getKey() {
        return key;
    }

    /**
     * Ends the Hit, and frees its slot. With the option {@code ttl}, the Hit waits for the next page instead. If another thread waits for a
     * reply, it gets {@link Lost}.
     *
     * @throws IOException if this page should end a session without a request, and cannot send its options
     */
    @Override
    public void close() throws IOException {
        boolean isIdle = !turn.isHeldByCurrentThread() && turn.tryLock();
        try {
            if (isIdle && asked == 0 && endsSession && abortReason == null) {
                // The listener knows the session only from the options, which usually precede the first request.
                connection.sendLast(frame('H', options, 0, options.length));
            }
        } finally {
            abort("the Hit is closed");
            if (isIdle) {
                turn.unlock();
            }
        }
    }

    /**
     * Sends requests from the command line, and prints their replies. For TLS, set {@code ZHIT_CERTIFICATE} and {@code ZHIT_CA}.
     *
     * @param words the addresses, and then the requests
     * @throws IOException if a request has no reply
     */
    public static void main(String[] words) throws IOException {
        if (words.length == 0) {
            throw new IllegalArgumentException("usage: java Zhit.java ADDRESSES REQUEST...");
        }
        try (Zhit hit = builder(words[0]).certificate(System.getenv("ZHIT_CERTIFICATE")).ca(System.getenv("ZHIT_CA")).connect()) {
            for (int i = 1; i < words.length; i++) {
                System.out.write(hit.ask(words[i].getBytes(StandardCharsets.UTF_8)));
                System.out.println();
            }
        }
    }

    /** Connects to the next address that answers. Otherwise throws the first error, which is {@code earlier} unless that is null. */
    private void connectNext(IOException earlier) throws IOException {
        IOException first = earlier;
        while (!addresses.isEmpty()) {
            try {
                connection = addresses.remove().connect(tls);
                return;
            } catch (IOException error) {
                if (first == null) {
                    first = error;
                } else {
                    first.addSuppressed(error);
                }
            }
        }
        throw first;
    }

    /** Closes the connection, which wakes the threads that use it. */
    private void abort(String reason) {
        if (abortReason == null) {
            abortReason = reason;
        }
        connection.close();
        Future<?> sender = awaitedSender;
        if (sender != null) {
            sender.cancel(false); // It may be stuck in the caller's stream.
        }
    }

    private void askInTurn(Request request, OutputStream reply) throws IOException {
        asked++;
        Future<?> timer = deadline == null ? null : Threads.TIMER.schedule(this::passDeadline, deadline.toNanos(), TimeUnit.NANOSECONDS);
        boolean goesOn = false;
        try {
            Failed failure = askAnyListener(request, reply);
            goesOn = true;
            if (failure != null) {
                throw failure;
            }
        } finally {
            if (timer != null) {
                timer.cancel(false);
            }
            if (!goesOn) { // A part of the reply may be unread, also after an error such as OutOfMemoryError.
                connection.close();
                if (over == null) {
                    over = new Lost("the last request was interrupted before the end of its reply", asked - 1, asked);
                }
            }
        }
    }

    private void passDeadline() {
        abort("no reply within the client's deadline of " + Builder.text(deadline));
    }

    /** Returns null after a complete reply. */
    private Failed askAnyListener(Request request, OutputStream reply) throws IOException {
        request.keepsPieces = asked == 1 && !addresses.isEmpty();
        while (true) {
            var exchange = new Exchange(request, reply);
            try {
                return exchange.run();
            } catch (Busy busy) {
                over = busy;
                connection.close();
                if (asked > 1 || addresses.isEmpty() || exchange.hasReplyBegun) {
                    throw busy;
                }
                exchange.awaitSender();
                if (!request.rewind()) {
                    throw busy;
                }
                connectNext(busy); // Nothing ran, so another listener gets the request.
                over = null;
            }
        }
    }

    private static byte[] frame(char type, byte[] payload, int offset, int length) {
        return ByteBuffer.allocate(HEAD_BYTES + length).put((byte) type).putInt(length).put(payload, offset, length).array();
    }

    /** One request and its reply, on one connection. */
    private final class Exchange {
        private final Connection link = connection;
        private final Request request;
        private final OutputStream reply;
        private Future<?> sender;
        private volatile boolean hasSent;
        private volatile Throwable requestError;
        private boolean hasReplyBegun;

        Exchange(Request request, OutputStream reply) {
            this.request = request;
            this.reply = reply;
        }

        Failed run() throws IOException {
            if (abortReason != null) {
                throw lose(abortReason);
            }
            if (request.isShort()) {
                send();
            } else { // The server may answer before it has read the whole request.
                hasSent = true;
                sender = Threads.SENDERS.submit(this::send);
            }
            Failed failure = receive();
            awaitSender();
            return failure;
        }

        void awaitSender() throws IOException {
            try {
                if (sender != null) {
                    awaitedSender = sender;
                    if (abortReason != null) {
                        sender.cancel(false);
                    }
                    sender.get();
                }
            } catch (CancellationException error) {
                throw lose(abortReason);
            } catch (InterruptedException error) {
                Thread.currentThread().interrupt();
                throw lose("the thread was interrupted");
            } catch (ExecutionException error) {
                requestError = error.getCause();
            }
            throwRequestError();
        }

        private void send() {
            try {
                boolean isOpen = asked > 1 || options.length == 0 || write(frame('H', options, 0, options.length));
                while (isOpen && !request.isComplete) {
                    isOpen = write(request.nextFrame());
                    hasSent |= isOpen;
                }
            } catch (IOException | RuntimeException | Error error) {
                requestError = error;
                link.close(); // Without the frame E, the server does not run the request.
            }
        }

        private boolean write(byte[] frame) {
            try {
                link.write(frame);
                return true;
            } catch (IOException error) {
                hasSent |= Thread.currentThread().isInterrupted() || abortReason != null; // The frame may have been written before that.
                return false; // The socket holds the reason.
            }
        }

        private Failed receive() throws IOException {
            while (true) {
                ByteBuffer head = readFully(HEAD_BYTES);
                char type = (char) (head.get() & 0xff);
                long length = Integer.toUnsignedLong(head.getInt());
                boolean isBody = type == 'D' || type == 'E';
                long limit = isBody ? Integer.MAX_VALUE : MAX_CONTROL_BYTES;
                if (length > limit) {
                    throw lose("invalid frame: it has " + length + " bytes, and the limit is " + limit);
                }
                if (!isBody) {
                    Failed failure = handle(type, readFully((int) length));
                    if (failure != null) {
                        return failure;
                    }
                    continue;
                }
                copyBody((int) length);
                if (type == 'E') {
                    return null;
                }
            }
        }

        private void copyBody(int length) throws IOException {
            hasReplyBegun = true;
            if (reply instanceof WholeReply && length > MAX_REPLY_BYTES - ((WholeReply) reply).size()) {
                throw lose("the reply has more than " + MAX_REPLY_BYTES + " bytes (MAX_REPLY_BYTES); read it into a stream");
            }
            byte[] piece = new byte[Math.min(length, PIECE_BYTES)];
            for (int left = length; left > 0;) {
                int count = read(piece, 0, Math.min(left, piece.length));
                reply.write(piece, 0, count);
                left -= count;
            }
        }

        /** Handles a frame other than D and E. Returns null if the reply goes on. */
        private Failed handle(char type, ByteBuffer payload) throws IOException {
            switch (type) {
                case 'K':
                    key = text(payload);
                    return null;
                case 'F':
                    require(type, payload, Integer.BYTES);
                    return new Failed(payload.getInt(), text(payload));
                case 'P':
                    require(type, payload, 2 * Long.BYTES);
                    return null;
                case 'X':
                    require(type, payload, Integer.BYTES + 2 * Long.BYTES);
                    int code = payload.getInt();
                    long answered = payload.getLong();
                    long mayHaveRun = payload.getLong();
                    String reason = text(payload);
                    over = code == NO_BROKER || code == NO_SLOT ? new Busy(code, reason) : new Lost(code, reason, answered, mayHaveRun);
                    throw over;
                default:
                    return null;
            }
        }

        private void require(char type, ByteBuffer payload, int least) throws Lost {
            if (payload.remaining() < least) {
                throw lose("invalid frame " + type + ": it has " + payload.remaining() + " bytes, and needs at least " + least);
            }
        }

        private String text(ByteBuffer payload) {
            return StandardCharsets.UTF_8.decode(payload).toString();
        }

        private ByteBuffer readFully(int length) throws IOException {
            byte[] bytes = new byte[length];
            for (int at = 0; at < length;) {
                at += read(bytes, at, length - at);
            }
            return ByteBuffer.wrap(bytes);
        }

        private int read(byte[] bytes, int offset, int length) throws IOException {
            try {
                int count = link.input.read(bytes, offset, length);
                if (count < 0) {
                    throw new EOFException();
                }
                return count;
            } catch (IOException error) {
                throwRequestError();
                String reason = Thread.currentThread().isInterrupted() ? "the thread was interrupted" : "the connection ended";
                Lost lost = lose(abortReason != null ? abortReason : reason);
                lost.initCause(error);
                throw lost;
            }
        }

        private void throwRequestError() throws IOException {
            if (requestError instanceof IOException) {
                throw (IOException) requestError;
            } else if (requestError instanceof RuntimeException) {
                throw (RuntimeException) requestError;
            } else if (requestError != null) {
                throw (Error) requestError;
            }
        }

        private Lost lose(String reason) {
            boolean mayHaveRun = hasSent;
            var lost = new Lost(reason + ": this request " + (mayHaveRun ? "may have run" : "did not run"),
                    asked - 1, mayHaveRun ? asked : asked - 1);
            over = lost;
            return lost;
        }
    }

    /** Cuts an array or a stream into frames. */
    private static final class Request {
        private final byte[] bytes;
        private final InputStream stream;
        private final byte[] piece;
        private final List<byte[]> kept = new ArrayList<>(0); // The frames of a stream, for the next listener.
        private boolean keepsPieces;
        private long keptBytes;
        private int position; // In `bytes`, or in `kept`.
        private boolean isComplete;

        Request(byte[] bytes, InputStream stream) {
            this.bytes = bytes;
            this.stream = stream;
            this.piece = stream == null ? null : new byte[PIECE_BYTES];
        }

        boolean isShort() {
            return bytes != null && bytes.length <= PIECE_BYTES;
        }

        byte[] nextFrame() throws IOException {
            byte[] frame = bytes != null ? nextOfArray() : nextOfStream();
            isComplete = frame[0] == 'E';
            return frame;
        }

        /** Returns false if the request cannot be sent again. */
        boolean rewind() {
            position = 0;
            isComplete = false;
            return keepsPieces;
        }

        private byte[] nextOfArray() {
            int count = Math.min(bytes.length - position, PIECE_BYTES);
            position += count;
            return frame(position == bytes.length ? 'E' : 'D', bytes, position - count, count);
        }

        private byte[] nextOfStream() throws IOException {
            if (position < kept.size()) {
                return kept.get(position++);
            }
            int count = stream.read(piece);
            byte[] frame = frame(count < 0 ? 'E' : 'D', piece, 0, Math.max(count, 0));
            keptBytes += frame.length - HEAD_BYTES;
            keepsPieces &= keptBytes <= MAX_REPLAY_BYTES;
            if (keepsPieces) {
                kept.add(frame);
                position++;
            } else {
                kept.clear();
            }
            return frame;
        }
    }

    /** A reply that is returned as an array, and so has a limit. */
    private static final class WholeReply extends ByteArrayOutputStream {
    }

    /** A Unix socket, or a host and a port. */
    private static final class Address {
        private static final Pattern REMOTE = Pattern.compile("(?:tcp|tls)://(.+):(\\d{1,5})");
        private static final int MAX_PORT = 65535;
        private static final int KEEPALIVE_SECONDS = 15;
        private static final int KEEPALIVE_PROBES = 3;

        private final String text;
        private final String host; // Null for a Unix socket.
        private final int port;

        private Address(String text) throws IOException {
            Matcher parts = text.contains("://") ? REMOTE.matcher(text) : null;
            if (text.isEmpty() || parts != null && (!parts.matches() || Integer.parseInt(parts.group(2)) > MAX_PORT)) {
                throw new IOException("cannot connect to \"" + text + "\": write tcp://HOST:PORT or tls://HOST:PORT, or the path of a socket");
            }
            this.text = text;
            this.host = parts == null ? null : parts.group(1);
            this.port = parts == null ? 0 : Integer.parseInt(parts.group(2));
        }

        /** Returns the addresses in random order, which spreads the Hits over the listeners. */
        static Deque<Address> parseAll(String texts) throws IOException {
            List<Address> addresses = new ArrayList<>();
            for (String text : texts.split(",")) {
                addresses.add(new Address(text.strip()));
            }
            if (addresses.isEmpty()) {
                addresses.add(new Address(""));
            }
            Collections.shuffle(addresses);
            return new ArrayDeque<>(addresses);
        }

        Connection connect(SSLSocketFactory tls) throws IOException {
            if (host == null) {
                return connectLocal();
            }
            try {
                return connectRemote(tls);
            } catch (IOException error) {
                throw new IOException("cannot connect to " + text + ": " + error.getMessage(), error);
            }
        }

        private Connection connectLocal() throws IOException {
            SocketAddress address;
            try { // With reflection, this file also compiles and runs before Java 16.
                address = (SocketAddress) Class.forName("java.net.UnixDomainSocketAddress").getMethod("of", String.class).invoke(null, text);
            } catch (ClassNotFoundException error) {
                throw new IOException("cannot connect to " + text + ": Unix sockets need Java 16; use tcp://HOST:PORT");
            } catch (ReflectiveOperationException error) {
                throw new IOException("cannot connect to " + text + ": invalid path", error);
            }
            try {
                return new LocalConnection(SocketChannel.open(address));
            } catch (ConnectException error) {
                throw new ConnectException("cannot connect to " + text + ": " + error.getMessage());
            } catch (SocketException error) {
                throw new SocketException("cannot connect to " + text + ": " + error.getMessage());
            }
        }

        private Connection connectRemote(SSLSocketFactory tls) throws IOException {
            Socket socket = connectAnyIp();
            try {
                socket.setTcpNoDelay(true);
                socket.setKeepAlive(true);
                setIfSupported(socket, ExtendedSocketOptions.TCP_KEEPIDLE, KEEPALIVE_SECONDS);
                setIfSupported(socket, ExtendedSocketOptions.TCP_KEEPINTERVAL, KEEPALIVE_SECONDS);
                setIfSupported(socket, ExtendedSocketOptions.TCP_KEEPCOUNT, KEEPALIVE_PROBES);
                return new RemoteConnection(socket, text.startsWith("tls") ? secure(socket, tls) : socket);
            } catch (IOException | RuntimeException error) {
                socket.close();
                throw error;
            }
        }

        private Socket connectAnyIp() throws IOException {
            IOException first = null;
            for (InetAddress ip : InetAddress.getAllByName(host)) {
                var socket = new Socket();
                try {
                    socket.connect(new InetSocketAddress(ip, port), CONNECT_MILLIS);
                    return socket;
                } catch (IOException error) {
                    socket.close();
                    first = first == null ? explain(error) : first;
                }
            }
            throw first;
        }

        private Socket secure(Socket socket, SSLSocketFactory tls) throws IOException {
            SSLSocketFactory factory = tls != null ? tls : (SSLSocketFactory) SSLSocketFactory.getDefault();
            var secure = (SSLSocket) factory.createSocket(socket, host, port, true);
            SSLParameters checks = secure.getSSLParameters();
            checks.setEndpointIdentificationAlgorithm("HTTPS");
            secure.setSSLParameters(checks);
            secure.setSoTimeout(CONNECT_MILLIS);
            try {
                secure.startHandshake();
            } catch (IOException error) {
                throw explain(error);
            }
            secure.setSoTimeout(0);
            return secure;
        }

        private static IOException explain(IOException error) {
            boolean isTimeout = error instanceof SocketTimeoutException;
            return isTimeout ? new IOException("no answer within " + CONNECT_MILLIS + " ms (CONNECT_MILLIS)", error) : error;
        }

        private static void setIfSupported(Socket socket, SocketOption<Integer> option, int value) throws IOException {
            if (socket.supportedOptions().contains(option)) {
                socket.setOption(option, value);
            }
        }
    }

    /** A connection that one thread can read while another one writes. */
    private abstract static class Connection {
        private final InputStream input;
        private final Closeable socket;

        Connection(InputStream input, Closeable socket) {
            this.input = new BufferedInputStream(input);
            this.socket = socket;
        }

        abstract void write(byte[] bytes) throws IOException;

        /** Writes the last bytes, so that closing the connection cannot lose them. */
        void sendLast(byte[] bytes) throws IOException {
            write(bytes);
        }

        void close() {
            try {
                socket.close();
            } catch (IOException ignored) {
                // The descriptor is closed nevertheless.
            }
        }
    }

    /** A Unix socket. It does without the streams of {@code Channels}, because they block each other before Java 19. */
    private static final class LocalConnection extends Connection {
        private final SocketChannel channel;

        LocalConnection(SocketChannel channel) {
            super(new InputStream() {
                @Override
                public int read() throws IOException {
                    byte[] one = new byte[1];
                    return read(one, 0, 1) < 0 ? -1 : one[0] & 0xff;
                }

                @Override
                public int read(byte[] bytes, int offset, int length) throws IOException {
                    return channel.read(ByteBuffer.wrap(bytes, offset, length));
                }
            }, channel);
            this.channel = channel;
        }

        @Override
        void write(byte[] bytes) throws IOException {
            for (var buffer = ByteBuffer.wrap(bytes); buffer.hasRemaining();) {
                channel.write(buffer);
            }
        }
    }

    /** TCP, with or without TLS. It closes the TCP socket, because closing TLS would wait for a thread that writes. */
    private static final class RemoteConnection extends Connection {
        private final Socket outer;
        private final OutputStream output;

        RemoteConnection(Socket tcp, Socket outer) throws IOException {
            super(outer.getInputStream(), tcp);
            this.outer = outer;
            this.output = outer.getOutputStream();
        }

        @Override
        void write(byte[] bytes) throws IOException {
            if (Thread.currentThread().isInterrupted()) { // As a Unix socket does.
                close();
            }
            output.write(bytes);
        }

        /** With TLS, it waits for the listener: closing with unread session tickets would reset the connection. */
        @Override
        void sendLast(byte[] bytes) throws IOException {
            write(bytes);
            if (!(outer instanceof SSLSocket)) {
                return;
            }
            Future<?> timer = Threads.TIMER.schedule(this::close, CONNECT_MILLIS, TimeUnit.MILLISECONDS);
            try {
                outer.shutdownOutput();
                outer.getInputStream().transferTo(OutputStream.nullOutputStream());
            } catch (IOException ignored) {
                // The listener has reset the connection, or is slow. It has the bytes in both cases.
            } finally {
                timer.cancel(false);
            }
        }
    }

    /** Threads that start only when a request needs them, and exit when they are idle. */
    private static final class Threads {
        private static final long IDLE_SECONDS = 5;
        private static final ExecutorService SENDERS =
                new ThreadPoolExecutor(0, Integer.MAX_VALUE, IDLE_SECONDS, TimeUnit.SECONDS, new SynchronousQueue<>(), Threads::create);
        private static final ScheduledThreadPoolExecutor TIMER = new ScheduledThreadPoolExecutor(1, Threads::create);

        static {
            TIMER.setKeepAliveTime(IDLE_SECONDS, TimeUnit.SECONDS);
            TIMER.allowCoreThreadTimeOut(true);
            TIMER.setRemoveOnCancelPolicy(true);
        }

        private static Thread create(Runnable work) {
            var thread = new Thread(work, "zhit");
            thread.setDaemon(true);
            return thread;
        }
    }

    /** Reads certificates and keys from PEM files. */
    private static final class Pem {
        private static final char[] NO_PASSWORD = {};

        static SSLContext load(String certificate, String ca) throws IOException, GeneralSecurityException {
            SSLContext context = SSLContext.getInstance("TLS");
            context.init(certificate == null ? null : keys(certificate), ca == null ? null : authorities(ca), null);
            return context;
        }

        private static KeyManager[] keys(String path) throws IOException, GeneralSecurityException {
            Certificate[] chain = certificates(path);
            List<byte[]> keys = blocks(path, "PRIVATE KEY");
            if (chain.length == 0 || keys.isEmpty()) {
                throw new IOException(path + " must have a certificate, and a key that begins with -----BEGIN PRIVATE KEY-----");
            }
            KeyFactory reader = KeyFactory.getInstance(chain[0].getPublicKey().getAlgorithm());
            KeyStore store = emptyStore();
            store.setKeyEntry("own", reader.generatePrivate(new PKCS8EncodedKeySpec(keys.get(0))), NO_PASSWORD, chain);
            KeyManagerFactory factory = KeyManagerFactory.getInstance("PKIX");
            factory.init(store, NO_PASSWORD);
            return factory.getKeyManagers();
        }

        private static TrustManager[] authorities(String path) throws IOException, GeneralSecurityException {
            KeyStore store = emptyStore();
            for (Certificate authority : certificates(path)) {
                store.setCertificateEntry("ca" + store.size(), authority);
            }
            if (store.size() == 0) {
                throw new IOException(path + " must have a certificate that begins with -----BEGIN CERTIFICATE-----");
            }
            TrustManagerFactory factory = TrustManagerFactory.getInstance("PKIX");
            factory.init(store);
            return factory.getTrustManagers();
        }

        private static Certificate[] certificates(String path) throws IOException, GeneralSecurityException {
            var encoded = new ByteArrayOutputStream();
            blocks(path, "CERTIFICATE").forEach(encoded::writeBytes);
            byte[] bytes = encoded.size() > 0 ? encoded.toByteArray() : Files.readAllBytes(Path.of(path)); // Then it may be DER.
            return CertificateFactory.getInstance("X.509").generateCertificates(new ByteArrayInputStream(bytes)).toArray(new Certificate[0]);
        }

        private static List<byte[]> blocks(String path, String kind) throws IOException {
            String text = Files.readString(Path.of(path), StandardCharsets.ISO_8859_1);
            List<byte[]> blocks = new ArrayList<>();
            for (Matcher block = Pattern.compile("-----BEGIN " + kind + "-----([^-]+)-----END").matcher(text); block.find();) {
                blocks.add(Base64.getMimeDecoder().decode(block.group(1)));
            }
            return blocks;
        }

        private static KeyStore emptyStore() throws IOException, GeneralSecurityException {
            KeyStore store = KeyStore.getInstance("PKCS12");
            store.load(null, null);
            return store;
        }
    }

    /**
     * The options of a Hit. With null, an option is not set. A method throws {@link IllegalArgumentException} if a duration is negative, or
     * if a value other than the label has a line break.
     */
    public static final class Builder {
        private static final Pattern CONTROL = Pattern.compile("[\\p{Cc}\\p{Zl}\\p{Zp}]");

        private final String addresses;
        private final Map<String, String> lines = new LinkedHashMap<>();
        private String certificate;
        private String ca;
        private SSLContext sslContext;
        private Duration deadline;

        private Builder(String addresses) {
            this.addresses = Objects.requireNonNull(addresses, "addresses");
        }

        /**
         * Names the Hit in logs, and in {@code zhit ping --hits}.
         *
         * @param label any text, such as the path of the page. Control characters become spaces
         * @return this builder
         */
        public Builder label(String label) {
            if (label == null) {
                return set("label", null);
            }
            var room = ByteBuffer.allocate(MAX_LABEL_BYTES); // The encoder omits a character that does not fit.
            StandardCharsets.UTF_8.newEncoder().onMalformedInput(CodingErrorAction.REPLACE).encode(CharBuffer.wrap(label), room, true);
            return set("label", CONTROL.matcher(StandardCharsets.UTF_8.decode(room.flip())).replaceAll(" "));
        }

        /**
         * Chooses the pool, unless the listener has a {@code --pool}.
         *
         * @param pool its name
         * @return this builder
         */
        public Builder pool(String pool) {
            return set("pool", pool);
        }

        /**
         * Continues a session. Without the option {@code ttl}, the session ends when this page closes the Hit.
         *
         * @param key the {@link Zhit#key} of an earlier page
         * @return this builder
         */
        public Builder hit(String key) {
            return set("hit", key);
        }

        /**
         * Keeps the Hit after this page has closed it, so that another page can continue it.
         *
         * @param time at most 24 hours
         * @return this builder
         */
        public Builder ttl(Duration time) {
            return set("ttl", text(check("ttl", time)));
        }

        /**
         * Like {@link #ttl(Duration)}.
         *
         * @param time a number with a unit, such as {@code "2s"}
         * @return this builder
         */
        public Builder ttl(String time) {
            return set("ttl", time);
        }

        /**
         * Sets the option {@code wait}. Every object of Java already has a method with that name.
         *
         * @param time how long to wait for a slot
         * @return this builder
         */
        public Builder waitFor(Duration time) {
            return set("wait", text(check("wait", time)));
        }

        /**
         * Like {@link #waitFor(Duration)}.
         *
         * @param time a number with a unit, such as {@code "2s"}
         * @return this builder
         */
        public Builder waitFor(String time) {
            return set("wait", time);
        }

        /**
         * Lets each request fail with the code 124 if it takes longer. The Hit goes on.
         *
         * @param time how long a request may take
         * @return this builder
         */
        public Builder timeout(Duration time) {
            return set("timeout", text(check("timeout", time)));
        }

        /**
         * Like {@link #timeout(Duration)}.
         *
         * @param time a number with a unit, such as {@code "2s"}
         * @return this builder
         */
        public Builder timeout(String time) {
            return set("timeout", time);
        }

        /**
         * Ends the Hit with {@link Lost} if a call of {@code ask} takes longer. The client itself measures this time, so it also works if
         * the listener's host has died. Without it, Linux needs 15 minutes to notice a host that died shortly before a request.
         *
         * @param time more than the options {@code wait} and {@code timeout} together
         * @return this builder
         */
        public Builder deadline(Duration time) {
            deadline = check("deadline", time);
            return this;
        }

        /**
         * Sets the client's certificate for {@code tls://}.
         *
         * @param path a PEM file with the certificate, its intermediate certificates if any, and its key in PKCS #8
         * @return this builder
         */
        public Builder certificate(String path) {
            certificate = path;
            return this;
        }

        /**
         * Trusts only these CAs for {@code tls://}, instead of Java's own list.
         *
         * @param path a PEM file with one or more certificates
         * @return this builder
         */
        public Builder ca(String path) {
            ca = path;
            return this;
        }

        /**
         * Sets the keys and CAs for {@code tls://}, instead of {@link #certificate} and {@link #ca}. Then a Hit reads no files.
         *
         * @param context an initialized context, which many Hits may share
         * @return this builder
         */
        public Builder sslContext(SSLContext context) {
            sslContext = context;
            return this;
        }

        /**
         * Opens a Hit. It needs no slot until its first request.
         *
         * @return the Hit
         * @throws IOException if a file or an address is invalid, or no address answers
         */
        public Zhit connect() throws IOException {
            return new Zhit(addresses, String.join("\n", lines.values()), socketFactory(), deadline);
        }

        private SSLSocketFactory socketFactory() throws IOException {
            if (certificate == null && ca == null) {
                return sslContext == null ? null : sslContext.getSocketFactory();
            }
            if (sslContext != null) {
                throw new IllegalArgumentException("cannot use the option sslContext together with certificate or ca: remove one of them");
            }
            try {
                return Pem.load(certificate, ca).getSocketFactory();
            } catch (GeneralSecurityException error) {
                throw new IOException("cannot use the certificates " + Arrays.asList(certificate, ca) + ": " + error.getMessage(), error);
            }
        }

        private Builder set(String name, String value) {
            if (value == null) {
                lines.remove(name);
            } else if (value.contains("\n") || value.contains("\r")) {
                throw new IllegalArgumentException("cannot use the option " + name + ": it contains a line break");
            } else {
                lines.put(name, name + "=" + value);
            }
            return this;
        }

        private static Duration check(String name, Duration time) {
            if (time != null && time.isNegative()) {
                throw new IllegalArgumentException("cannot use the option " + name + ": " + time + " is negative; use null for no limit");
            }
            return time;
        }

        /** Rounds up, because 0 has a meaning of its own. */
        private static String text(Duration time) {
            return time == null ? null : time.plusMillis(1).minusNanos(1).toMillis() + "ms";
        }
    }

    /** The base class of {@link Failed}, {@link Busy} and {@link Lost}. */
    public abstract static class ZhitException extends IOException {
        private static final long serialVersionUID = 1L;

        /** The code of the server or of zhit. Its 32 bits have no sign. */
        public final int code;

        /** What has happened, for people. */
        public final String reason;

        ZhitException(int code, String reason) {
            super(reason);
            this.code = code;
            this.reason = reason;
        }
    }

    /** This request has failed. The Hit goes on. The code 124 means that the {@code timeout} has passed. */
    public static class Failed extends ZhitException {
        private static final long serialVersionUID = 1L;

        /**
         * Creates the exception.
         *
         * @param code the code of the server or of zhit
         * @param reason the message
         */
        public Failed(int code, String reason) {
            super(code, reason);
        }
    }

    /** No slot was free in time (code 5), or the listener found no broker (4). Nothing ran, so you may try again on a new Hit. */
    public static class Busy extends ZhitException {
        private static final long serialVersionUID = 1L;

        /**
         * Creates the exception with the code 5.
         *
         * @param reason the message
         */
        public Busy(String reason) {
            this(NO_SLOT, reason);
        }

        /**
         * Creates the exception.
         *
         * @param code the code of zhit
         * @param reason the message
         */
        public Busy(int code, String reason) {
            super(code, reason);
        }
    }

    /** The Hit has ended. Its requests are numbered from 1. You may send those after {@link #mayHaveRun} again on a new Hit. */
    public static class Lost extends ZhitException {
        private static final long serialVersionUID = 1L;

        /** The requests up to this number have a reply. */
        public final long answered;

        /** The requests up to this number ran, or may have run. */
        public final long mayHaveRun;

        /**
         * Creates the exception with the code 6, for a connection that has failed.
         *
         * @param reason the message
         * @param answered the last request with a reply
         * @param mayHaveRun the last request that may have run
         */
        public Lost(String reason, long answered, long mayHaveRun) {
            this(CONNECTION_FAILED, reason, answered, mayHaveRun);
        }

        /**
         * Creates the exception.
         *
         * @param code the code of zhit
         * @param reason the message
         * @param answered the last request with a reply
         * @param mayHaveRun the last request that may have run
         */
        public Lost(int code, String reason, long answered, long mayHaveRun) {
            super(code, reason);
            this.answered = answered;
            this.mayHaveRun = mayHaveRun;
        }
    }
}
