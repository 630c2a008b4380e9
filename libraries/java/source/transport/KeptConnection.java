/**
 * A TCP connection that can carry one Hit after another (docs/sockets.md). A Hit sends nothing on a reused connection until the listener has
 * echoed a random number. So a dead connection never loses a request, and no leftover of the previous Hit can pass for a reply.
 */
private static final class KeptConnection extends RemoteConnection {
    private static final long MAX_AGE_NANOS = TimeUnit.SECONDS.toNanos(30); // Bounds how long a change in DNS goes unnoticed.
    private static final int GRACE_MILLIS = 250; // The echo may take this much longer than the connection took to open.
    private static final int IP_BYTES = 16;

    // The protocol spells this offer as a label, which the second line removes.
    private static final byte[] KEEP_OPTION = "label=\tkeep\nlabel=\n".getBytes(StandardCharsets.UTF_8);

    final Object route; // Only a Hit with an equal route may reuse this connection.

    private final SocketAddress dialled; // Null if the caller keeps connections even through a proxy.
    private final long dialledAtNanos;
    private final long timeoutMillis;
    private volatile boolean awaitsAgreement;
    private boolean isAgreed;
    private boolean allowsEarlyQuit;
    private boolean hasQuit; // The frame Q went out with this Hit's request.
    private boolean mayStall; // The last request was long, so the socket may still be full of it.
    private volatile Future<?> expiry; // Null until the first Hit has ended.

    KeptConnection(Socket tcp, Socket outer, Object route, boolean allowsProxy, long dialledAtNanos) throws IOException {
        super(tcp, outer);
        this.route = route;
        this.dialled = allowsProxy ? null : tcp.getRemoteSocketAddress();
        this.dialledAtNanos = dialledAtNanos;
        this.timeoutMillis = Math.min(TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - dialledAtNanos) + GRACE_MILLIS, CONNECT_MILLIS);
    }

    /** Returns an idle connection on which the listener has just begun a new Hit, or null. */
    static Connection tryResume(Object route) {
        KeptConnection link = IdleConnections.take(route);
        if (link == null) {
            return null;
        }
        byte[] number = ByteBuffer.allocate(Long.BYTES).putLong(ThreadLocalRandom.current().nextLong()).array();
        ByteBuffer probe = frame('A', number);
        if (!link.hasExpired() && link.trySend(probe, probe.array())) {
            return link;
        }
        link.close();
        return null;
    }

    @Override
    byte[] firstOptions(byte[] options) {
        int length = KEEP_OPTION.length + options.length;
        if (isAgreed || length > MAX_CONTROL_BYTES) {
            return options;
        }
        awaitsAgreement = true;
        return ByteBuffer.allocate(length).put(KEEP_OPTION).put(options).array();
    }

    @Override
    void onRequest(boolean isShort) {
        mayStall = !isShort;
    }

    /** If the connection arrived at another address than the dialled one, a load balancer may be in between, which must see every Hit. */
    @Override
    void onAgreement(byte[] address) throws IOException {
        if (awaitsAgreement && address.length == IP_BYTES + Short.BYTES) {
            var ip = InetAddress.getByAddress(Arrays.copyOf(address, IP_BYTES));
            isAgreed = dialled == null || dialled.equals(new InetSocketAddress(ip, ByteBuffer.wrap(address).getChar(IP_BYTES)));
        }
        awaitsAgreement = false;
    }

    @Override
    void onEarlyQuitAllowed() {
        allowsEarlyQuit = isAgreed;
    }

    @Override
    ByteBuffer asLast(ByteBuffer request) {
        hasQuit = allowsEarlyQuit;
        return hasQuit ? ByteBuffer.allocate(request.remaining() + HEAD_BYTES).put(request).put(frame('Q', new byte[0])).flip() : request;
    }

    @Override
    boolean tryKeep() {
        if (!isAgreed || hasExpired() || !tryResetInput() || !(hasQuit || trySend(frame('Q', new byte[0]), new byte[0]))) {
            return false;
        }
        hasQuit = false;
        if (expiry == null) {
            expiry = Threads.TIMER.schedule(this::closeIfIdle, nanosLeft(), TimeUnit.NANOSECONDS);
        }
        return IdleConnections.offer(this);
    }

    @Override
    void close() {
        super.close();
        if (expiry != null) {
            expiry.cancel(false);
        }
    }

    boolean hasExpired() {
        return nanosLeft() <= 0;
    }

    private long nanosLeft() {
        return MAX_AGE_NANOS - (System.nanoTime() - dialledAtNanos);
    }

    private void closeIfIdle() {
        if (IdleConnections.remove(this)) {
            close();
        }
    }

    /** Returns whether the frame was written and the expected bytes came next, all in time. Only a timer can limit a write. */
    private boolean trySend(ByteBuffer frame, byte[] expected) {
        if (!mayStall) {
            return tryExchange(frame, expected);
        }
        var isDecided = new AtomicBoolean(); // Future.cancel also reports success for a timer that is already running.
        Future<?> timer = Threads.TIMER.schedule(() -> {
            if (!isDecided.getAndSet(true)) {
                close();
            }
        }, timeoutMillis, TimeUnit.MILLISECONDS);
        try {
            return tryExchange(frame, expected) && !isDecided.getAndSet(true);
        } finally {
            timer.cancel(false);
        }
    }

    private boolean tryExchange(ByteBuffer frame, byte[] expected) {
        long endNanos = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(timeoutMillis);
        try {
            write(frame);
            for (int at = 0; at < expected.length;) {
                setReadTimeout((int) Math.max(TimeUnit.NANOSECONDS.toMillis(endNanos - System.nanoTime()), 1));
                for (ByteBuffer input = arrived(); input.hasRemaining() && at < expected.length; at++) {
                    if (input.get() != expected[at]) {
                        return false;
                    }
                }
            }
            setReadTimeout(0);
            return true;
        } catch (IOException error) {
            return false;
        }
    }
}
