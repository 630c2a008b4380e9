/** Takes the bytes of a reply to a call as they arrive. It passes pieces on, and keeps the line and the buffers. */
private static final class Reply extends OutputStream {
    private static final byte[] PIECE_START = "{\"piece\":".getBytes(StandardCharsets.US_ASCII);

    private final Into into; // May be null.
    private final Class<?> wanted; // The type that the value will be converted to.
    private final ByteArrayOutputStream line = new ByteArrayOutputStream();
    private final List<Bulk> buffers = new ArrayList<>();
    private Map<?, ?> head; // Null until the line is complete.
    private List<Reply> replies; // In a reply to `all`, each piece is the reply to a call. Otherwise null.
    private int maxReplies;
    private OutputStream pieceTarget; // Gets the current piece.
    private long pieceBytes; // The bytes remaining in the current piece.
    private int bufferIndex;
    private ProtocolException defect; // It is thrown only after the end of the reply, so that the Hit can go on.
    private Object value;
    private List<Reference> references;
    private volatile boolean isAbandoned; // Set if the call ends during a write. No further write may start.

    Reply(Into into, Class<?> wanted) {
        this.into = into;
        this.wanted = wanted;
        this.pieceTarget = into == null ? null : into.stream;
    }

    static Reply toAll(int calls) {
        var reply = new Reply(null, Object.class);
        reply.replies = new ArrayList<>();
        reply.maxReplies = calls;
        return reply;
    }

    @Override
    public void write(int one) throws IOException {
        write(new byte[] {(byte) one}, 0, 1);
    }

    @Override
    public void write(byte[] bytes, int offset, int length) throws IOException {
        for (int at = offset, end = offset + length; at < end && defect == null && !isAbandoned;) {
            if (pieceBytes > 0) {
                int count = (int) Math.min(pieceBytes, end - at);
                pieceTarget.write(bytes, at, count);
                pieceBytes -= count;
                at += count;
                continue;
            } else if (head != null) {
                takeBuffers(ByteBuffer.wrap(bytes, at, end - at));
                return;
            }
            try {
                at = takeLine(bytes, at, end);
            } catch (ProtocolException error) {
                defect = error;
            }
        }
    }

    /** Reads the complete reply. It throws the error of the method, if there is one. */
    void decode(Zhit hit) throws IOException {
        if (defect != null) {
            throw defect;
        } else if (head == null) {
            throw invalid("it has no complete line of JSON; if the server has no methods, use ask");
        } else if (bufferIndex < buffers.size()) {
            throw invalid("it ends within buffer " + bufferIndex);
        }
        var decoder = new Decoder(hit, buffers);
        references = decoder.references;
        try {
            if (head.containsKey("error")) {
                throw decoder.error(expect(Map.class, head.get("error"), "the error"));
            } else if (!head.containsKey("value")) {
                throw invalid("it has neither a value nor an error");
            }
            decoder.keepColumns(head.get("value"), wanted);
            value = decoder.value(head.get("value"), 0);
        } catch (ProtocolException error) {
            references.forEach(Reference::release);
            throw error;
        }
    }

    <T> T value(Class<T> type, String source) {
        try {
            if (into != null && value instanceof byte[] && type == Object.class) {
                throw new ClassCastException("cannot use Into for the result of " + source
                    + ": it is bytes, not pieces; pass byte[].class as the type");
            }
            return Converter.convert(value, type, "the result of " + source);
        } catch (RuntimeException error) {
            references.forEach(Reference::release); // The caller never gets them.
            throw error;
        }
    }

    <T> T value(Codec<T> codec, String source) {
        if (codec == Codec.ANY) {
            return codec.convert(value(Object.class, source));
        }
        try {
            return codec.result(value, source);
        } catch (RuntimeException error) {
            references.forEach(Reference::release);
            throw error;
        }
    }

    boolean isDone() {
        return isSet("done");
    }

    boolean hasValue() {
        return head != null && head.containsKey("value");
    }

    boolean isSet(String key) {
        return head != null && Boolean.TRUE.equals(head.get(key));
    }

    /** Returns the position of the first byte that it has not taken. */
    private int takeLine(byte[] bytes, int start, int end) throws ProtocolException {
        int at = start;
        while (at < end && bytes[at] != '\n') {
            at++;
        }
        if (at - start > LINE_BYTES - line.size()) {
            throw invalid("its line has more than " + LINE_BYTES + " bytes (LINE_BYTES)");
        }
        boolean takesPieces = into != null || replies != null;
        long piece = takesPieces && line.size() == 0 && at < end ? plainPiece(bytes, start, at) : -1;
        if (piece >= 0) {
            beginPiece(piece);
            return at + 1;
        }
        line.write(bytes, start, at - start);
        if (at == end) {
            return end;
        }
        var json = new Json(Decoder.text(line.toByteArray()));
        Map<?, ?> object = expect(Map.class, json.parse(), "the object in its line");
        line.reset();
        if (takesPieces && object.containsKey("piece")) {
            beginPiece(size(object.get("piece")));
        } else {
            List<?> sizes = object.containsKey("buffers") ? expect(List.class, object.get("buffers"), "the list of buffers") : List.of();
            allocate(sizes, json.ndarrays, object.get("value"));
            head = object;
        }
        return at + 1;
    }

    private void beginPiece(long size) throws ProtocolException {
        if (replies != null) {
            if (replies.size() == maxReplies) {
                throw invalid("it has more results than the request has calls");
            }
            replies.add(new Reply(null, Object.class));
            pieceTarget = replies.get(replies.size() - 1);
        }
        pieceBytes = size;
    }

    /** Takes bytes that follow the line. */
    void takeBuffers(ByteBuffer bytes) {
        while (bytes.hasRemaining() && bufferIndex < buffers.size()) {
            buffers.get(bufferIndex).readFrom(bytes);
            skipFullBuffers();
        }
        if (bytes.hasRemaining() && defect == null) {
            defect = invalid("it has more bytes than its line announces");
        }
    }

    private void allocate(List<?> sizes, Map<Object, Map<?, ?>> ndarrays, Object result) throws ProtocolException {
        if (sizes.size() > BUFFERS) {
            throw invalid("it has more than " + BUFFERS + " buffers (BUFFERS)");
        }
        long room = MESSAGE_BYTES;
        for (Object size : sizes) {
            if (size(size) > Math.min(room, MAX_REPLY_BYTES)) {
                throw invalid("its buffers are too large (MESSAGE_BYTES, MAX_REPLY_BYTES); take pieces with Zhit.Into");
            }
            room -= size(size);
        }
        for (Object size : sizes) {
            Map<?, ?> marker = ndarrays.get((long) buffers.size());
            buffers.add(new Bulk(Ndarray.allocate(marker, (int) size(size), marker == result ? wanted : Object.class)));
        }
        skipFullBuffers();
    }

    private void skipFullBuffers() {
        while (bufferIndex < buffers.size() && buffers.get(bufferIndex).isDone()) {
            bufferIndex++;
        }
    }

    /** Returns N for a line {"piece":N}, or else -1. Avoids the general parser, whose garbage would grow the heap during a download. */
    private static long plainPiece(byte[] bytes, int start, int end) {
        int first = start + PIECE_START.length;
        int digits = end - 1 - first;
        if (digits < 1 || digits > Json.LONG_CHARS || bytes[end - 1] != '}'
                || !Arrays.equals(bytes, start, first, PIECE_START, 0, PIECE_START.length)) {
            return -1;
        }
        long size = 0;
        for (int at = first; at < end - 1; at++) {
            if (bytes[at] < '0' || bytes[at] > '9') {
                return -1;
            }
            size = size * 10 + bytes[at] - '0';
        }
        return size;
    }

    private static long size(Object size) throws ProtocolException {
        if (expect(Long.class, size, "a size") < 0) {
            throw invalid("it has the negative size " + size);
        }
        return (Long) size;
    }
}
