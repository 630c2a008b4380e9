/** A longer label is cut to this number of bytes, because the listener keeps no more. */
public static final int MAX_LABEL_BYTES = 256;

/** The most bytes that {@link #ask(byte[])} can return. Read longer replies into a stream. */
public static final int MAX_REPLY_BYTES = Integer.MAX_VALUE - 8;

/** How long a listener may stay silent while the client connects. Then the client tries the next address. */
public static final int CONNECT_MILLIS = 3000;

private static final int MAX_CONTROL_BYTES = 65536; // The payload of all frames but D and E.
private static final int HEAD_BYTES = 5;
private static final int PIECE_BYTES = 65536; // A socket takes this much even if the other side does not read.
private static final int NO_BROKER = 4;
private static final int NO_SLOT = 5;
private static final int CONNECTION_FAILED = 6;
private static final int RAISED = 1;
private static final int TIMED_OUT = 124;
private static final int CANCELLED = 125;

// The limits of calls, with their names in docs/calls.md.
private static final int LINE_BYTES = 64 << 20;
private static final long MESSAGE_BYTES = 2L << 30;
private static final int BUFFERS = 1_000_000;
private static final int DEPTH = 100;
private static final int LINE_DEPTH = 310;
