/** Ends the Hit of a program, and learns how the program exited (docs/sockets.md). Every request must have its reply. */
private final class Verdict {
    private final Connection link = connection;

    /** Throws unless the program has exited cleanly. */
    void await() throws IOException {
        try {
            link.write(frame('V', new byte[0]));
        } catch (IOException ignored) {
            // If the program has ended by itself, its verdict is waiting to be read.
        }
        try {
            ByteBuffer payload = receive();
            int code = payload.getInt();
            if (code != 0) {
                throw new Failed(code, text(payload));
            }
        } finally {
            link.endReply();
        }
    }

    private ByteBuffer receive() throws IOException {
        while (true) {
            ByteBuffer head = read(HEAD_BYTES);
            char type = (char) (head.get() & 0xff);
            long length = Integer.toUnsignedLong(head.getInt());
            int least = type == 'V' ? Integer.BYTES : type == 'X' ? Integer.BYTES + 2 * Long.BYTES : 0;
            if (length < least || length > MAX_CONTROL_BYTES) {
                throw lose("invalid frame " + type + " of " + length + " bytes");
            }
            ByteBuffer payload = read((int) length);
            if (type == 'V') {
                return payload;
            } else if (type == 'X') {
                int code = payload.getInt();
                long answered = payload.getLong();
                long mayHaveRun = payload.getLong();
                over = new Lost(code, text(payload), answered, mayHaveRun);
                throw over;
            }
        }
    }

    private ByteBuffer read(int length) throws IOException {
        var bytes = ByteBuffer.allocate(length);
        try {
            while (bytes.hasRemaining()) {
                bytes.put(link.arrived().get());
            }
        } catch (IOException error) {
            Lost lost = lose(whyDisconnected());
            lost.initCause(error);
            throw lost;
        }
        return bytes.flip();
    }

    private Lost lose(String cause) {
        var lost = new Lost(CONNECTION_FAILED, "cannot tell whether the program finished its work: " + cause, asked, asked);
        over = lost;
        return lost;
    }
}
