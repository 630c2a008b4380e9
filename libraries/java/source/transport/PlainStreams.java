/** Files and arrays, where a read only moves a position. Classes must match exactly, because a subclass may hash or copy what it reads. */
private static final class PlainStreams {
    private static final String CHANNEL_STREAM = "sun.nio.ch.ChannelInputStream"; // What Files.newInputStream returns.
    private static final int FIRST_JAVA_THAT_SKIPS_BACK = 14; // In such a stream.

    static boolean isPlain(InputStream stream) {
        Class<?> type = stream.getClass();
        if (type == ByteArrayInputStream.class) {
            return true;
        }
        if (Thread.currentThread().isInterrupted()) {
            return false; // Using a channel would close it.
        }
        try {
            if (type == FileInputStream.class) {
                return ((FileInputStream) stream).getChannel().size() > 0; // Pipes and terminals have no size.
            }
            return type.getName().equals(CHANNEL_STREAM) && Runtime.version().feature() >= FIRST_JAVA_THAT_SKIPS_BACK
                    && stream.available() > 0; // Zero unless the channel can seek.
        } catch (IOException error) {
            return false;
        }
    }

    /** Returns whether it succeeded. The caller's mark stays as it is. */
    static boolean seekBack(InputStream stream, long bytes) {
        try {
            if (stream instanceof ByteArrayInputStream) { // It cannot skip backwards, but its mark is never after the start.
                long left = stream.available() + bytes;
                stream.reset();
                long distance = stream.available() - left;
                return stream.skip(distance) == distance;
            }
            return stream.skip(-bytes) == -bytes;
        } catch (IOException error) {
            return false;
        }
    }
}
