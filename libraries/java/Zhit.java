import java.io.*; import java.net.*; import java.nio.ByteBuffer; import java.nio.channels.*; import java.nio.file.*; import java.security.*;
import java.security.cert.*; import java.security.cert.Certificate; import java.security.spec.PKCS8EncodedKeySpec; import java.util.*; import javax.net.ssl.*;
import java.nio.CharBuffer; import java.nio.charset.*; import java.time.Duration;
import static jdk.net.ExtendedSocketOptions.*;
/** A client of zhit. `zhit client --wait 5s --listen tcl.sock` creates the socket. Then:
        try (var hit = Zhit.connect("tcl.sock")) { hit.ask("set x 20".getBytes()); }
    With options: Zhit.builder("tcl.sock").label(path).timeout(Duration.ofSeconds(10)).connect()
    To reach listeners on other machines, name all of them. If one is unreachable or busy, the client tries the next one:
        Zhit.builder("tls://alpha:7000,tls://beta:7000").certificate("web1.pem").ca("ca.pem").connect() // web1.pem has the certificate and its key
    On the command line: java Zhit.java ADDRESSES REQUEST..., for tls:// with the paths of both files in $ZHIT_CERTIFICATE and $ZHIT_CA.
    Send requests of more than 1 MB only to servers that read each request to its end before they answer. */
public final class Zhit implements Closeable {
    /** This request has failed. The Hit goes on. */
    static class Failed extends IOException { final int code; Failed(int code, String reason) { super(reason); this.code = code; } }
    /** No slot was free in time. Nothing ran, so you may send the request again on a new Hit. */
    static class Busy extends IOException { Busy(String reason) { super(reason); } }
    /** The Hit has ended. Requests up to number `answered` have a reply. Requests up to `mayHaveRun` ran, or may have run. You may send
        later ones again on a new Hit. The first request has the number 1. */
    static class Lost extends IOException {
        final long answered, mayHaveRun;
        Lost(String reason, long answered, long mayHaveRun) { super(reason); this.answered = answered; this.mayHaveRun = mayHaveRun; }
    }
    private static final int CONNECT_MS = 3000; // After that, the client tries the next address.
    private final List<String> addresses; private final SSLSocketFactory tls; private final byte[] options;
    /** With a ttl, this key lets another page continue the Hit: Zhit.builder(addresses).hit(key). */
    String key;
    private DataInputStream in; private WritableByteChannel out; private long asked; private boolean isAsking; private IOException over;
    public void close() throws IOException { in.close(); }
    static Zhit connect(String addresses) throws IOException { return connect(addresses, ""); }
    static Builder builder(String addresses) { return new Builder(addresses); }
    /** The options of a Hit. A duration can also be text with a unit, such as "2s". With null, an option is not set. */
    static final class Builder {
        private final String addresses; private final Map<String, String> lines = new LinkedHashMap<>(); private String certificate, ca;
        private Builder(String addresses) { this.addresses = addresses; }
        /** Names the Hit in logs. The label may be any text, such as the path of the page. */
        Builder label(String label) {
            if (label == null) return set("label", null);
            var room = ByteBuffer.allocate(256); // The listener keeps no more. The encoder omits a character that does not fit.
            StandardCharsets.UTF_8.newEncoder().onMalformedInput(CodingErrorAction.REPLACE).encode(CharBuffer.wrap(label), room, true);
            return set("label", StandardCharsets.UTF_8.decode(room.flip()).toString().replaceAll("[\\p{Cc}\\p{Zl}\\p{Zp}]", " "));
        }
        Builder pool(String pool) { return set("pool", pool); }
        Builder hit(String key) { return set("hit", key); }
        Builder ttl(String time) { return set("ttl", time); }
        Builder ttl(Duration time) { return ttl(text(time)); }
        /** The option `wait`. Every object of Java already has a method with that name. */
        Builder waitFor(String time) { return set("wait", time); }
        Builder waitFor(Duration time) { return waitFor(text(time)); }
        Builder timeout(String time) { return set("timeout", time); }
        Builder timeout(Duration time) { return timeout(text(time)); }
        Builder certificate(String path) { certificate = path; return this; }
        Builder ca(String path) { ca = path; return this; }
        Zhit connect() throws IOException {
            var options = String.join("\n", lines.values());
            try { return certificate == null && ca == null ? Zhit.connect(addresses, options) : Zhit.connect(addresses, options, certificate, ca); }
            catch (GeneralSecurityException why) { throw new IOException("cannot use the certificates: " + why.getMessage(), why); }
        }
        private static String text(Duration time) { return time == null ? null : time.toMillis() + "ms"; }
        private Builder set(String name, String value) {
            if (value != null && (value.contains("\n") || value.contains("\r")))
                throw new IllegalArgumentException("cannot use the option " + name + ": it contains a line break");
            if (value == null) lines.remove(name); else lines.put(name, name + "=" + value);
            return this;
        }
    }
    /** `options` has one key=value on each line. Never put a visitor's text there, because it could add options: use builder().
        tls:// uses the files in javax.net.ssl.keyStore and javax.net.ssl.trustStore. */
    static Zhit connect(String addresses, String options) throws IOException {
        return new Zhit(addresses, options, addresses.contains("tls://") ? (SSLSocketFactory) SSLSocketFactory.getDefault() : null);
    }
    static Zhit connect(String addresses, String options, String certificate, String ca) throws IOException, GeneralSecurityException {
        var reader = CertificateFactory.getInstance("X.509");
        KeyStore own = KeyStore.getInstance("PKCS12"), trusted = KeyStore.getInstance("PKCS12"); own.load(null, null); trusted.load(null, null);
        if (certificate != null) {
            var parts = Files.readString(Path.of(certificate)).split("-----(BEGIN|END) PRIVATE KEY-----", 3);
            if (parts.length < 3) throw new IOException(certificate + " must have a certificate, and a key that begins with -----BEGIN PRIVATE KEY-----");
            var chain = reader.generateCertificates(new ByteArrayInputStream((parts[0] + parts[2]).getBytes())).toArray(new Certificate[0]);
            var key = new PKCS8EncodedKeySpec(Base64.getMimeDecoder().decode(parts[1]));
            own.setKeyEntry("own", KeyFactory.getInstance(chain[0].getPublicKey().getAlgorithm()).generatePrivate(key), new char[0], chain);
        }
        if (ca != null) for (var one : reader.generateCertificates(new ByteArrayInputStream(Files.readAllBytes(Path.of(ca)))))
            trusted.setCertificateEntry("ca" + trusted.size(), one);
        var keys = KeyManagerFactory.getInstance("PKIX"); keys.init(own, new char[0]);
        var trust = TrustManagerFactory.getInstance("PKIX"); trust.init(ca == null ? null : trusted); // Without `ca`, Java's own list.
        var context = SSLContext.getInstance("TLS"); context.init(keys.getKeyManagers(), trust.getTrustManagers(), null);
        return new Zhit(addresses, options, context.getSocketFactory());
    }
    private Zhit(String all, String options, SSLSocketFactory tls) throws IOException {
        this.tls = tls; this.options = options.getBytes("UTF-8"); addresses = new ArrayList<>(List.of(all.split(","))); Collections.shuffle(addresses);
        for (var address : addresses) if (address.contains("://") && !address.matches("(tcp|tls)://.+:\\d+"))
            throw new IOException("cannot connect to " + address + ": write tcp://HOST:PORT or tls://HOST:PORT");
        connectNext(null);
    }
    private void connectNext(IOException error) throws IOException { // If none of the remaining addresses answers, throws the first error.
        while (!addresses.isEmpty()) {
            var address = addresses.remove(0);
            try { if (address.contains("://")) openRemote(address.split("://|:(?=\\d+$)")); else openLocal(address); return; }
            catch (IOException why) { if (error == null) error = address.contains("://") ? new IOException(address + ": " + why.getMessage(), why) : why; }
        }
        throw error;
    }
    private void openLocal(String path) throws IOException {
        var channel = SocketChannel.open(UnixDomainSocketAddress.of(path));
        in = new DataInputStream(new BufferedInputStream(Channels.newInputStream(channel))); out = channel;
    }
    private void openRemote(String[] parts) throws IOException {
        var socket = new Socket(); String host = parts[1]; int port = Integer.parseInt(parts[2]);
        try {
            socket.connect(new InetSocketAddress(host, port), CONNECT_MS);
            socket.setTcpNoDelay(true); socket.setKeepAlive(true); // Notice within a minute that a host is dead.
            for (var option : Map.of(TCP_KEEPIDLE, 15, TCP_KEEPINTERVAL, 15, TCP_KEEPCOUNT, 3).entrySet())
                if (socket.supportedOptions().contains(option.getKey())) socket.setOption(option.getKey(), option.getValue());
            if (parts[0].equals("tls")) {
                var secure = (SSLSocket) tls.createSocket(socket, host, port, true); socket = secure;
                var checks = secure.getSSLParameters(); checks.setEndpointIdentificationAlgorithm("HTTPS"); secure.setSSLParameters(checks);
                secure.setSoTimeout(CONNECT_MS); secure.startHandshake(); secure.setSoTimeout(0);
            }
            in = new DataInputStream(new BufferedInputStream(socket.getInputStream())); out = Channels.newChannel(socket.getOutputStream());
        } catch (IOException error) { socket.close(); throw error; }
    }
    /** Sends a request, and returns the reply. Threads that call this at the same time wait in turn. */
    synchronized byte[] ask(byte[] request) throws IOException {
        if (over != null) throw over;
        if (isAsking) throw over = new Lost("the last request was interrupted before the end of its reply", asked - 1, asked);
        var frames = ByteBuffer.allocate(10 + options.length + request.length);
        isAsking = true; // Stays true after an error such as OutOfMemoryError, which leaves a part of the reply unread.
        if (asked++ == 0 && options.length > 0) frames.put((byte) 'H').putInt(options.length).put(options);
        for (frames.put((byte) 'E').putInt(request.length).put(request);;) try { return exchange(frames.duplicate().flip()); }
        catch (Busy busy) {
            if (asked > 1) throw over = busy;
            try { close(); } catch (IOException error) { }
            connectNext(over = busy); over = null; // Nothing ran, so another listener gets the request.
        }
    }
    private byte[] exchange(ByteBuffer frame) throws IOException { // If sending fails, the socket holds the reason.
        try { while (frame.hasRemaining()) out.write(frame); } catch (IOException error) { }
        try { for (var reply = new ByteArrayOutputStream();;) {
            byte type = in.readByte(), payload[] = new byte[in.readInt()];
            in.readFully(payload); // Never use an incomplete frame.
            if (type == 'D' || type == 'E') reply.write(payload);
            if (type == 'E' || type == 'F') isAsking = false;
            if (type == 'E') return reply.toByteArray();
            if (type == 'K') key = new String(payload, "UTF-8");
            if (type == 'F') throw new Failed(ByteBuffer.wrap(payload).getInt(), new String(payload, 4, payload.length - 4, "UTF-8"));
            var reason = type == 'X' ? new String(payload, 20, payload.length - 20, "UTF-8") : "";
            if (type == 'X' && (payload[3] == 4 || payload[3] == 5)) throw new Busy(reason);
            if (type == 'X') throw over = new Lost(reason, ByteBuffer.wrap(payload).getLong(4), ByteBuffer.wrap(payload).getLong(12));
        } } catch (EOFException | SocketException | SSLException | ClosedChannelException error) {
            boolean sent = frame.position() > 0;
            throw over = new Lost("the connection ended: this request " + (sent ? "may have run" : "did not run"), asked - 1, sent ? asked : asked - 1);
        }
    }
    public static void main(String[] words) throws Exception {
        String certificate = System.getenv("ZHIT_CERTIFICATE"), ca = System.getenv("ZHIT_CA");
        var hit = builder(words[0]).certificate(certificate).ca(ca).connect();
        for (int i = 1; i < words.length; i++) System.out.println(new String(hit.ask(words[i].getBytes())));
    }
}
