/** Writes the line of a request, and collects its buffers. It throws IllegalArgumentException for a value that it cannot send. */
private static final class Encoder {
    private static final int EXACT_BITS = 53; // Every JSON parser represents integers of this many bits exactly.
    private static final int LONG_TEXT_CHARS = 65536; // Longer text goes into a buffer.
    private static final int FEW_ITEMS = 4096; // Sending this many numbers as JSON is faster than asking for the signatures.
    private static final DateTimeFormatter LOCAL_TIME = DateTimeFormatter.ofPattern("uuuu-MM-dd'T'HH:mm:ss.SSSSSS", Locale.ROOT);
    private static final DateTimeFormatter OFFSET_TIME = DateTimeFormatter.ofPattern("uuuu-MM-dd'T'HH:mm:ss.SSSSSSxxxxx", Locale.ROOT);

    private final Object owner; // The Hit whose handles it accepts, or the Plan whose placeholders.
    private final StringBuilder line = new StringBuilder("{");
    private final List<Bulk> buffers = new ArrayList<>();
    private long bufferBytes;
    private Server server;
    private boolean needsServer; // Set if an array was left out because the kind of server is still unknown.
    private boolean packsAll; // Whether float[] and short[] travel raw.
    private long furtherItems; // The total number of items in float[] and short[] arguments.

    Encoder(Object owner) {
        this.owner = owner;
    }

    Encoder key(String key) {
        separate();
        quote(key);
        line.append(':');
        return this;
    }

    void trace(String traceparent) {
        if (traceparent != null) {
            key("traceparent").quote(traceparent);
        }
    }

    void accept(boolean pieces, boolean members) {
        key("accept").line.append("[\"ndarray\",\"columns\"").append(pieces ? ",\"pieces\"" : "").append(members ? ",\"members\"]" : "]");
    }

    /** Writes nothing and returns false if the kind of server is unknown, and the form of an argument depends on it. */
    boolean arguments(Arguments arguments, Server kind) {
        int start = line.length();
        server = kind;
        needsServer = false;
        packsAll = kind == Server.NATIVE;
        try {
            writeArguments(arguments);
        } catch (IllegalArgumentException error) {
            if (line.length() <= LINE_BYTES || furtherItems == 0) {
                throw error;
            }
            rewind(start); // A Python class gets lists, unless they exceed the limit.
            packsAll = true;
            writeArguments(arguments);
        }
        if (needsServer) {
            rewind(start);
        }
        return !needsServer;
    }

    private void rewind(int length) {
        line.setLength(length);
        buffers.clear();
        bufferBytes = 0;
    }

    private void writeArguments(Arguments arguments) {
        key("args").line.append('[');
        for (int i = 0; i < arguments.positional.size(); i++) {
            separate();
            argument(arguments.method, i + 1, arguments.positional.get(i));
        }
        line.append(']');
        if (!arguments.named.isEmpty()) {
            key("kwargs").line.append('{');
            arguments.named.forEach((name, value) -> key(name).argument(arguments.method, name, value));
            line.append('}');
        }
        if (arguments.names != null) {
            key("names").list(arguments.names.parameters, 0);
        }
    }

    /** Returns the line, and then the buffers. */
    List<Bulk> finish() {
        if (!buffers.isEmpty()) {
            key("buffers").list(view(buffers.size(), index -> buffers.get(index).bytes()), 0);
        }
        byte[] bytes = line.append("}\n").toString().getBytes(StandardCharsets.UTF_8);
        if (bytes.length > LINE_BYTES) {
            throw new IllegalArgumentException("cannot send the call: " + tooLong());
        }
        buffers.add(0, new Bulk(bytes));
        return buffers;
    }

    void value(Object value, int depth) {
        if (depth > DEPTH) {
            throw new IllegalArgumentException("it contains itself, or is nested more than " + DEPTH + " deep (DEPTH)");
        } else if (line.length() > LINE_BYTES) {
            throw new IllegalArgumentException(tooLong());
        } else if (value instanceof Integer || value instanceof Short || value instanceof Byte) {
            line.append(((Number) value).intValue()); // Appending the object would create a string for it.
        } else if (value == null || value instanceof Boolean) {
            line.append(value);
        } else if (value instanceof Long && Math.abs((Long) value) >>> EXACT_BITS == 0) {
            line.append((long) (Long) value);
        } else if (value instanceof Long || value instanceof BigInteger) {
            integer(value instanceof Long ? BigInteger.valueOf((Long) value) : (BigInteger) value);
        } else if (value instanceof Double || value instanceof Float) {
            real(((Number) value).doubleValue());
        } else if (value instanceof Struct) {
            ((Struct) value).writeTo(this, depth);
        } else if (value instanceof CharSequence || value instanceof Character) {
            text(value.toString());
        } else if (value.getClass().isArray()) {
            array(value, depth);
        } else if (value instanceof Tuple || value instanceof Set) {
            marker(value instanceof Tuple ? "tuple" : "set").list((Collection<?>) value, depth);
            line.append('}');
        } else if (value instanceof Collection) {
            list((Collection<?>) value, depth);
        } else if (value instanceof Map) {
            map((Map<?, ?>) value, depth);
        } else {
            other(value, depth);
        }
    }

    private void other(Object value, int depth) {
        if (value instanceof Handle) {
            marker("handle").line.append(((Handle) value).reference.numberFor(owner)).append('}');
        } else if (value instanceof Later) {
            marker("result").line.append(((Later) value).indexFor(owner)).append('}');
        } else if (value instanceof Sendable) {
            value(((Sendable) value).toZhit(), depth);
        } else if (value instanceof Pending) {
            value(((Pending<?>) value).get(), depth + 1);
        } else if (value instanceof Enum) {
            text(((Enum<?>) value).name());
        } else if (RecordType.of(value.getClass()) != null) {
            record(value, depth);
        } else {
            foreign(value instanceof Value ? (Value) value : toValue(value), depth);
        }
    }

    void quote(String text) {
        int plain = 0;
        while (plain < text.length() && isPlain(text.charAt(plain))) {
            plain++;
        }
        line.append('"').append(text.substring(0, plain));
        for (int at = plain; at < text.length();) {
            int point = text.codePointAt(at);
            at += Character.charCount(point);
            if (point == '"' || point == '\\') {
                line.append('\\').append((char) point);
            } else if (point < ' ' || isSurrogate(point)) {
                line.append("\\u").append(Integer.toHexString(0x10000 | point), 1, 5);
            } else {
                line.appendCodePoint(point);
            }
        }
        line.append('"');
    }

    private void argument(String method, Object name, Object value) {
        try {
            if (value instanceof InputStream) {
                marker("stream").line.append("0}");
            } else {
                value(value, 0);
            }
        } catch (IllegalArgumentException error) {
            throw new IllegalArgumentException("cannot send argument " + name + " of " + method + ": " + error.getMessage(), error);
        }
    }

    private void integer(BigInteger number) {
        if (number.abs().bitLength() <= EXACT_BITS) {
            line.append(number.longValue());
        } else {
            marker("int").quote(number.toString(16));
            line.append('}');
        }
    }

    private void real(double number) {
        if (Double.isFinite(number)) {
            line.append(number);
        } else {
            marker("float").quote(Double.isNaN(number) ? "nan" : number > 0 ? "inf" : "-inf");
            line.append('}');
        }
    }

    private void text(String text) {
        if (text.length() <= LONG_TEXT_CHARS || text.codePoints().anyMatch(Encoder::isSurrogate)) {
            quote(text);
        } else {
            marker("str").buffer(text.getBytes(StandardCharsets.UTF_8));
            line.append('}');
        }
    }

    private void record(Object record, int depth) {
        Map<String, Object> fields = new LinkedHashMap<>();
        for (Component component : RecordType.of(record.getClass()).components) {
            fields.put(component.name, component.valueIn(record));
        }
        map(fields, depth);
    }

    private void array(Object array, int depth) {
        boolean isFurther = Ndarray.FURTHER_DTYPES.containsKey(array.getClass());
        furtherItems += isFurther ? Array.getLength(array) : 0;
        if (array instanceof byte[]) {
            marker("bytes").buffer(array);
            line.append('}');
        } else if (Ndarray.DTYPES.containsKey(array.getClass()) || isFurther && packsAll) {
            marker("ndarray").buffer(array);
            key("dtype").quote((isFurther ? Ndarray.FURTHER_DTYPES : Ndarray.DTYPES).get(array.getClass()));
            key("shape").line.append('[').append(Array.getLength(array)).append("]}");
        } else if (server == Server.UNKNOWN && furtherItems > FEW_ITEMS) {
            needsServer = true;
        } else {
            list(view(Array.getLength(array), index -> Array.get(array, index)), depth);
        }
    }

    private void list(Collection<?> items, int depth) {
        line.append('[');
        for (Object item : items) {
            separate();
            value(item, depth + 1);
        }
        line.append(']');
    }

    private void map(Map<?, ?> map, int depth) {
        if (hasPlainKeys(map)) {
            line.append('{');
            map.forEach((key, item) -> key((String) key).value(item, depth + 1));
            line.append('}');
            return;
        }
        marker("dict").line.append('[');
        map.forEach((key, item) -> {
            separate();
            list(Arrays.asList(key, item), depth);
        });
        line.append("]}");
    }

    private void foreign(Value value, int depth) {
        marker(value.type);
        if (value.content instanceof byte[]) {
            buffer(value.content);
        } else if (value.content instanceof String) {
            quote((String) value.content);
        } else {
            value(value.content, value.content instanceof Value ? depth + 1 : depth);
        }
        value.details.forEach((key, detail) -> key(key).value(detail, detail instanceof Value ? depth + 1 : depth));
        line.append('}');
    }

    /** Begins a marker. The caller adds the content and the closing brace. */
    private Encoder marker(String type) {
        line.append("{\"$\":\"").append(type).append("\",\"v\":");
        return this;
    }

    private void buffer(Object array) {
        var bulk = new Bulk(array);
        bufferBytes += bulk.bytes();
        if (bufferBytes > MESSAGE_BYTES) {
            throw new IllegalArgumentException("the call has more than " + MESSAGE_BYTES + " bytes (MESSAGE_BYTES); send an InputStream");
        }
        if (buffers.size() == BUFFERS) {
            throw new IllegalArgumentException("the call has more than " + BUFFERS + " arrays (BUFFERS); join them");
        }
        line.append(buffers.size());
        buffers.add(bulk);
    }

    private void separate() {
        char last = line.charAt(line.length() - 1);
        if (last != '[' && last != '{') {
            line.append(',');
        }
    }

    private static Value toValue(Object value) {
        if (value instanceof BigDecimal || value instanceof UUID || value instanceof LocalDate) {
            return new Value(value instanceof UUID ? "uuid" : value instanceof LocalDate ? "date" : "decimal", value.toString(), Map.of());
        } else if (value instanceof Duration) {
            long seconds = ((Duration) value).getSeconds();
            long day = TimeUnit.DAYS.toSeconds(1);
            long micros = TimeUnit.NANOSECONDS.toMicros(((Duration) value).getNano());
            return new Value("timedelta", List.of(Math.floorDiv(seconds, day), Math.floorMod(seconds, day), micros), Map.of());
        } else if (value instanceof Instant) {
            return toValue(((Instant) value).atOffset(ZoneOffset.UTC));
        } else if (value instanceof LocalDateTime || value instanceof OffsetDateTime) {
            String text = (value instanceof LocalDateTime ? LOCAL_TIME : OFFSET_TIME).format((TemporalAccessor) value);
            return new Value("datetime", text.replace(".000000", ""), Map.of());
        }
        throw new IllegalArgumentException("calls have no value for " + value.getClass().getName() + "; " + advice(value));
    }

    private static String advice(Object value) {
        if (value instanceof InputStream || value instanceof Into || value instanceof Control
                || value instanceof Named || value instanceof Names) {
            return "pass it as an argument of its own";
        } else if (value instanceof OutputStream) {
            return "write new Zhit.Into(stream)";
        } else if (value instanceof Progress) {
            return "write new Zhit.Control().onProgress(progress)";
        }
        return "send numbers, text, arrays, lists, maps, records or handles";
    }

    private static String tooLong() {
        return "the line has more than " + LINE_BYTES + " bytes (LINE_BYTES); send large data as an array or an InputStream";
    }

    private static boolean isPlain(char letter) {
        return letter >= ' ' && letter != '"' && letter != '\\' && !isSurrogate(letter);
    }

    private static boolean hasPlainKeys(Map<?, ?> map) {
        for (Object key : map.keySet()) {
            if (!(key instanceof String) || key.equals("$")) {
                return false;
            }
        }
        return true;
    }

    private static boolean isSurrogate(int point) {
        return point >= Character.MIN_SURROGATE && point <= Character.MAX_SURROGATE;
    }
}
