/** A connection that one thread can read while another one writes. */
private abstract static class Connection {
    private final InputStream input;
    private final Closeable socket;

    Connection(InputStream input, Closeable socket) {
        this.input = new BufferedInputStream(input);
        this.socket = socket;
    }

    abstract void write(ByteBuffer bytes) throws IOException;

    /** Writes the last bytes, so that closing the connection cannot lose them. */
    void sendLast(ByteBuffer bytes) throws IOException {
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
    void write(ByteBuffer bytes) throws IOException {
        while (bytes.hasRemaining()) {
            channel.write(bytes);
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
    void write(ByteBuffer bytes) throws IOException {
        if (Thread.currentThread().isInterrupted()) { // As a Unix socket does.
            close();
        }
        output.write(bytes.array(), 0, bytes.limit());
    }

    /** With TLS, it waits for the listener: closing with unread session tickets would reset the connection. */
    @Override
    void sendLast(ByteBuffer bytes) throws IOException {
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
