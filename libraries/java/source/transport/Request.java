/** Cuts arrays, and then a stream, into frames. */
private static final class Request {
    private final List<byte[]> arrays;
    private final long arrayBytes;
    private final InputStream stream; // May be null.
    private final Control control; // May be null.
    private final ByteBuffer frame; // All frames use this memory, so that a large request leaves no garbage.
    private final List<byte[]> kept = new ArrayList<>(0); // The frames of the stream, for the next listener.
    private boolean keepsPieces;
    private long keptBytes;
    private int arrayIndex;
    private int arrayOffset;
    private int keptIndex;
    private boolean isComplete;

    Request(List<byte[]> arrays, InputStream stream, Control control) {
        long bytes = 0;
        for (byte[] array : arrays) {
            bytes += array.length;
        }
        this.arrays = arrays;
        this.arrayBytes = bytes;
        this.stream = stream;
        this.control = control;
        this.frame = ByteBuffer.allocate(HEAD_BYTES + (isShort() ? (int) arrayBytes : PIECE_BYTES));
    }

    boolean isShort() {
        return stream == null && arrayBytes <= PIECE_BYTES;
    }

    /** The frame is valid until the next one is made. */
    ByteBuffer nextFrame() throws IOException {
        ByteBuffer next = arrayIndex < arrays.size() ? nextOfArrays() : nextOfStream();
        isComplete = next.get(0) == 'E';
        return next;
    }

    /** Returns false if the request cannot be sent again. */
    boolean rewind() {
        arrayIndex = 0;
        arrayOffset = 0;
        keptIndex = 0;
        isComplete = false;
        return keepsPieces;
    }

    private ByteBuffer nextOfArrays() {
        frame.clear().position(HEAD_BYTES);
        do {
            byte[] array = arrays.get(arrayIndex);
            int count = Math.min(array.length - arrayOffset, frame.remaining());
            frame.put(array, arrayOffset, count);
            arrayOffset += count;
            if (arrayOffset == array.length) {
                arrayIndex++;
                arrayOffset = 0;
            }
        } while (arrayIndex < arrays.size() && frame.hasRemaining());
        return seal(arrayIndex == arrays.size() && stream == null, frame.position() - HEAD_BYTES);
    }

    private ByteBuffer nextOfStream() throws IOException {
        if (keptIndex < kept.size()) {
            return ByteBuffer.wrap(kept.get(keptIndex++));
        }
        int count = stream.read(frame.array(), HEAD_BYTES, PIECE_BYTES);
        seal(count < 0, Math.max(count, 0));
        keptBytes += frame.limit() - HEAD_BYTES;
        keepsPieces &= keptBytes <= MAX_REPLAY_BYTES;
        if (keepsPieces) {
            kept.add(Arrays.copyOf(frame.array(), frame.limit()));
            keptIndex++;
        } else {
            kept.clear();
        }
        return frame;
    }

    /** Writes the head before the payload. */
    private ByteBuffer seal(boolean isLast, int length) {
        return frame.clear().put(0, (byte) (isLast ? 'E' : 'D')).putInt(1, length).limit(HEAD_BYTES + length);
    }
}

/** A reply that is returned as an array, and so has a limit. */
private static final class WholeReply extends ByteArrayOutputStream {
}
