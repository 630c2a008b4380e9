/**
 * For generated code: converts the values of one of the server's types, exactly or not at all.
 *
 * @param <T> the type in Java
 */
public static class Codec<T> {
    /** Any value, unconverted. */
    public static final Codec<Object> ANY = new Codec<>(Object.class, value -> value, null);

    /** No result. A value from a newer server is dropped, except for bytes and generators. */
    public static final Codec<Void> VOID = new Codec<>(Object.class, Forms::drop, null);

    /** A boolean. */
    public static final Codec<Boolean> BOOL = plain(boolean.class, Boolean.class);

    /** An integer of 16 bits. */
    public static final Codec<Short> SHORT = plain(short.class, Short.class);

    /** An integer of 32 bits. */
    public static final Codec<Integer> INT = plain(int.class, Integer.class);

    /** An integer of 64 bits. */
    public static final Codec<Long> LONG = plain(long.class, Long.class);

    /** A float. */
    public static final Codec<Float> FLOAT = plain(float.class, Float.class);

    /** A double. */
    public static final Codec<Double> DOUBLE = plain(double.class, Double.class);

    /** Text. */
    public static final Codec<String> TEXT = of(String.class);

    /** A path in the server. */
    public static final Codec<String> PATH = new Codec<>(Object.class, Forms::readPath, Forms::writePath);

    /** A C array of uint8. Values above 127 are negative. */
    public static final Codec<byte[]> UINT8S = new Codec<>(Object.class, Forms::readUnsigned, Forms::writeUnsigned);

    /** A time without an offset. */
    public static final Codec<LocalTime> TIME = new Codec<>(Object.class, Forms::readTime, Forms::writeTime);

    /** Python's datetime: a LocalDateTime, OffsetDateTime or ZonedDateTime. */
    public static final Codec<Temporal> DATETIME = new Codec<>(Object.class, Forms::readDatetime, Forms::writeDatetime);

    private final Class<?> wanted; // Tells the decoder which copies it can avoid.
    private final Function<Object, T> reader; // Never gets null.
    private final Function<Object, Object> writer; // Never gets null. It is null if the encoder takes the value as it is.
    private final Class<?> box; // Values of this class need no conversion. May be null.
    private final Nulls nulls;

    /** Whether a value may be null, and whether a field may also be missing. */
    private enum Nulls { REFUSED, TOLERATED, DECLARED }

    private Codec(Class<?> wanted, Function<Object, T> reader, Function<Object, Object> writer) {
        this(wanted, reader, writer, null, Nulls.TOLERATED);
    }

    private Codec(Class<?> wanted, Function<Object, T> reader, Function<Object, Object> writer, Class<?> box, Nulls nulls) {
        this.wanted = wanted;
        this.reader = reader;
        this.writer = writer;
        this.box = box;
        this.nulls = nulls;
    }

    /**
     * Converts as {@link Zhit#call(Class, String, Object...)} does.
     *
     * @param <T> the type
     * @param type such as {@code double[].class}
     * @return the codec
     */
    public static <T> Codec<T> of(Class<T> type) {
        return plain(type, type);
    }

    private static <T> Codec<T> plain(Class<T> type, Class<T> box) {
        return new Codec<>(type, value -> box.cast(Converter.to(type, value)), null, box, type.isPrimitive() ? Nulls.REFUSED : Nulls.TOLERATED);
    }

    /**
     * Describes a record.
     *
     * @param <T> its class, which extends {@link Struct}
     * @param marker {@code dataclass} or {@code namedtuple}, or null for a plain object
     * @param pythonClass the marker's class
     * @param create calls the constructor
     * @param names the server's names for the fields
     * @param codecs supplies their types at the first use, because records can be recursive
     * @return the codec
     */
    public static <T> Codec<T> record(String marker, String pythonClass, Function<Fields, T> create, List<String> names,
            Supplier<List<Codec<?>>> codecs) {
        return new Layout<>(marker, pythonClass, create, names, codecs);
    }

    /**
     * Describes a tuple.
     *
     * @param <T> its class, which extends {@link Struct}
     * @param create calls the constructor
     * @param items the types of the items
     * @return the codec
     */
    public static <T> Codec<T> tuple(Function<Fields, T> create, Codec<?>... items) {
        return new Codec<>(Columns.class, value -> create.apply(Containers.readTuple(value, items)),
            value -> Containers.writeTuple(value, items));
    }

    /**
     * Describes a dict.
     *
     * @param <K> the type of the keys
     * @param <V> the type of the values
     * @param keys their codec
     * @param values their codec
     * @return the codec
     */
    public static <K, V> Codec<Map<K, V>> map(Codec<K> keys, Codec<V> values) {
        boolean isPlain = keys.writer == null && values.writer == null;
        return new Codec<>(values.wantedAround(), value -> Containers.readMap(value, keys, values),
                isPlain ? null : value -> Containers.writeMap(value, keys, values));
    }

    /**
     * Describes a handle.
     *
     * @param <T> its interface
     * @param type the same
     * @param declared wraps a handle as this type
     * @param known wraps a handle as the class with a name, or returns null if it knows no such class
     * @return the codec
     */
    public static <T> Codec<T> handle(Class<T> type, Function<Handle, T> declared, BiFunction<String, Handle, Object> known) {
        return new Codec<>(Object.class, value -> {
            var handle = (Handle) Converter.to(Handle.class, value);
            String kind = handle.reference.kind;
            Object typed = known.apply(kind.substring(Math.max(kind.lastIndexOf(':'), kind.lastIndexOf('.')) + 1), handle);
            if (typed != null && !type.isInstance(typed)) {
                throw new ClassCastException("expected " + type.getSimpleName() + ", got " + handle);
            }
            return typed == null ? declared.apply(handle) : type.cast(typed);
        }, null);
    }

    /**
     * Describes {@code T?}.
     *
     * @return the codec
     */
    public final Codec<T> orNull() {
        return new Codec<>(wanted, this::read, writer, box, Nulls.DECLARED);
    }

    /**
     * Describes a list of this type.
     *
     * @return the codec
     */
    public final Codec<List<T>> list() {
        return new Codec<>(wantedAround(), this::readAll, writer == null ? null : value -> Containers.writeAll(value, this, new ArrayList<>()));
    }

    /**
     * Describes a set of this type.
     *
     * @return the codec
     */
    public final Codec<Set<T>> set() {
        return new Codec<>(wantedAround(), value -> Containers.toSet(readAll(value)),
                writer == null ? null : value -> Containers.writeAll(value, this, new LinkedHashSet<>()));
    }

    /**
     * Describes a generator of this type.
     *
     * @return the codec
     */
    public final Codec<Items<T>> generator() {
        return new Codec<>(Object.class, value -> new TypedGenerator<>((Generator) Converter.to(Generator.class, value), this), null);
    }

    /**
     * Converts a value that an untyped call has returned.
     *
     * @param value the value
     * @return the converted value
     * @throws ClassCastException if the type cannot hold it exactly
     */
    public final T convert(Object value) {
        try {
            return read(value);
        } catch (ClassCastException error) {
            throw new ClassCastException("cannot convert the value: " + error.getMessage());
        }
    }

    /**
     * Gives a placeholder for a handle this type.
     *
     * @param placeholder the placeholder
     * @return the same as a {@link Pending}
     */
    public final Pending<T> pending(Sendable placeholder) {
        return new PendingValue<>((Later) placeholder.toZhit(), this);
    }

    private T result(Object value, String source) {
        try {
            return read(value);
        } catch (ClassCastException error) {
            throw new ClassCastException("cannot convert the result of " + source + ": " + error.getMessage()
                    + "; if the server has changed, generate the code again");
        }
    }

    @SuppressWarnings("unchecked") // `box` is the class of T.
    private T read(Object value) {
        if (value == null && nulls == Nulls.REFUSED) {
            throw Converter.mismatch(null, wanted);
        }
        Object plain = Converter.plain(box, value);
        return plain != null || value == null ? (T) plain : readOther(value);
    }

    private T readPart(Object value, Object key) {
        try {
            return read(value);
        } catch (ClassCastException error) {
            throw Converter.inItem(key, error);
        }
    }

    T readOther(Object value) {
        return reader.apply(value);
    }

    List<T> readAll(Object value) {
        List<?> items = Converter.items(value, List.class);
        List<T> converted = new ArrayList<>(items.size());
        try {
            for (Object item : items) {
                converted.add(read(item));
            }
        } catch (ClassCastException error) {
            throw Converter.inItem(converted.size(), error);
        }
        return converted;
    }

    private Object send(Object value) {
        if (value == null || writer == null || value instanceof PendingValue) {
            return value;
        } else if (value instanceof Pending) {
            return send(value instanceof Composed ? ((Composed<?>) value).content : ((Pending<?>) value).get());
        }
        return writer.apply(value);
    }

    private Class<?> wantedAround() {
        return wanted == Columns.class ? wanted : Object.class;
    }
}
