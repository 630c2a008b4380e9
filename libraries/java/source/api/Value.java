/** A Python value that has no exact counterpart in Java. If you send it back, it arrives unchanged. */
public static final class Value {
    private static final Map<String, Class<?>> CONTENTS = Map.ofEntries(
            Map.entry("complex", List.class), Map.entry("fraction", List.class), Map.entry("timedelta", List.class),
            Map.entry("frozenset", List.class), Map.entry("decimal", String.class), Map.entry("uuid", String.class),
            Map.entry("date", String.class), Map.entry("time", String.class), Map.entry("datetime", String.class),
            Map.entry("path", String.class), Map.entry("ndarray", byte[].class), Map.entry("npscalar", byte[].class),
            Map.entry("enum", Object.class), Map.entry("dataclass", Map.class), Map.entry("namedtuple", Map.class));

    /** The marker in docs/calls.md, such as {@code "decimal"}. */
    public final String type;

    /** The marker's {@code v}, such as {@code "1.50"}, or the bytes of its buffer. */
    public final Object content;

    /** The other keys of the marker, such as {@code class}. */
    public final Map<String, Object> details;

    /**
     * Creates a value, such as {@code new Value("enum", "RED", Map.of("class", "paint:Colour"))}.
     *
     * @param type the marker
     * @param content its content
     * @param details its other keys
     */
    public Value(String type, Object content, Map<String, ?> details) {
        if (!isValid(type, content) || details.containsKey("$") || details.containsKey("v")) {
            throw new IllegalArgumentException("cannot create a Value \"" + type + "\": invalid type, content or details; see docs/calls.md");
        }
        this.type = type;
        this.content = content;
        this.details = Collections.unmodifiableMap(new LinkedHashMap<>(details));
    }

    /**
     * Converts this value, as a call converts its result.
     *
     * @param <T> the new type
     * @param target such as {@code BigDecimal.class}
     * @return the converted value
     */
    public <T> T as(Class<T> target) {
        return Converter.convert(this, target, "the value");
    }

    @Override
    public boolean equals(Object other) {
        if (!(other instanceof Value)) {
            return false;
        }
        var value = (Value) other;
        return type.equals(value.type) && Objects.deepEquals(content, value.content) && details.equals(value.details);
    }

    @Override
    public int hashCode() {
        return Arrays.deepHashCode(new Object[] {type, content, details});
    }

    @Override
    public String toString() {
        return type + "(" + (content instanceof byte[] ? details : content) + ")";
    }

    private static boolean isValid(String type, Object content) {
        return CONTENTS.containsKey(type) && CONTENTS.get(type).isInstance(content);
    }
}
