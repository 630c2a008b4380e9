/** The placeholder for the result of a generated method. */
private static final class PendingValue<T> implements Pending<T>, Sendable {
    private final Later later;
    private final Codec<T> codec;

    PendingValue(Later later, Codec<T> codec) {
        this.later = later;
        this.codec = codec;
    }

    @Override
    @SuppressWarnings("unchecked") // A fake's method has returned a T.
    public T get() {
        return later.plan instanceof Rehearsal ? (T) later.get() : codec.result(later.get(), later.source);
    }

    @Override
    public Object toZhit() {
        return later;
    }

    @Override
    public String toString() {
        return later.toString();
    }
}

/** The placeholder for a value that has placeholders as its parts. */
private static final class Composed<T> implements Pending<T>, Sendable {
    private final Object content;
    private final Class<?> type; // What `get` converts to.

    Composed(Object content, Class<?> type) {
        this.content = content;
        this.type = Objects.requireNonNull(type, "type");
    }

    @Override
    @SuppressWarnings("unchecked") // The methods that create it relate the parts to T.
    public T get() {
        return (T) Converter.convert(Copies.resolve(content), type, "the placeholder");
    }

    @Override
    public Object toZhit() {
        return content;
    }

    @Override
    public String toString() {
        return content.toString();
    }
}

/** A record or tuple whose fields are placeholders, which its own class could not hold. */
private static final class Draft extends Struct {
    private final Class<?> type;
    private final Object[] fields;

    Draft(Class<?> type, Codec<?> layout, Object[] fields) {
        super(layout);
        this.type = type;
        this.fields = fields;
    }

    @Override
    protected Object[] fieldValues() {
        return fields.clone();
    }
}

/** Copies typed values, as a trip to the server would. */
private static final class Copies {
    /** Returns a copy in which each placeholder is replaced with a copy of its result. */
    static Object resolve(Object value) {
        if (value instanceof Later || value instanceof Planned) {
            return resolve((value instanceof Later ? (Later) value : ((Planned) value).later).get());
        } else if (value instanceof Pending) {
            return resolve(((Pending<?>) value).get());
        }
        return value instanceof Draft ? create(((Draft) value).type, fields((Draft) value, Copies::resolve)) : copy(value, Copies::resolve);
    }

    /** Returns a copy that keeps the placeholders for results. */
    static Object freeze(Object value) {
        if (value instanceof Composed) {
            return new Composed<>(freeze(((Composed<?>) value).content), ((Composed<?>) value).type);
        } else if (value instanceof Pending && !(value instanceof PendingValue)) {
            return Pending.of(freeze(((Pending<?>) value).get()));
        } else if (value instanceof Draft) {
            return new Draft(((Draft) value).type, ((Struct) value).layout, fields((Draft) value, Copies::freeze));
        }
        return copy(value, Copies::freeze);
    }

    /** Copies optional arguments into a class, which may be another one with the same options. */
    static Optionals options(Optionals options, Class<?> type, UnaryOperator<Object> part) {
        var copy = (Optionals) create(type);
        options.values.forEach((name, value) -> copy.values.put(name, part.apply(value)));
        copy.setMore(options.more.stream().map(part).toArray());
        return copy;
    }

    private static Object copy(Object value, UnaryOperator<Object> part) {
        if (value == null || value instanceof Remote) {
            return value;
        } else if (value instanceof Optionals) {
            return options((Optionals) value, value.getClass(), part);
        } else if (value instanceof Struct) {
            var copy = (Struct) create(value.getClass(), fields((Struct) value, part));
            copy.origin = ((Struct) value).origin;
            copy.arrived = ((Struct) value).arrived;
            return copy;
        } else if (value instanceof Value) {
            return new Value(((Value) value).type, part.apply(((Value) value).content), ((Value) value).details);
        } else if (RecordType.of(value.getClass()) != null) {
            return new Snapshot(value).hasPlaceholders() ? rebuild(value, part) : value;
        } else if (value instanceof Map) {
            Map<Object, Object> copy = new LinkedHashMap<>();
            ((Map<?, ?>) value).forEach((key, item) -> copy.put(part.apply(key), part.apply(item)));
            return copy;
        } else if (value instanceof Collection || value instanceof Object[]) {
            List<Object> items = new ArrayList<>(value instanceof Collection ? (Collection<?>) value : Arrays.asList((Object[]) value));
            items.replaceAll(part);
            return value instanceof Set ? new LinkedHashSet<>(items) : value instanceof Tuple ? new Tuple(items) : items;
        } else if (value.getClass().isArray()) {
            Object copy = Array.newInstance(value.getClass().getComponentType(), Array.getLength(value));
            System.arraycopy(value, 0, copy, 0, Array.getLength(value));
            return copy;
        }
        return value;
    }

    /** A record of the application runs its constructor again, which must keep the values, because a server would get them as they are. */
    private static Object rebuild(Object record, UnaryOperator<Object> part) {
        RecordType type = RecordType.of(record.getClass());
        Object[] values = Arrays.stream(type.valuesIn(record)).map(part).toArray();
        var wanted = new Snapshot(values);
        RuntimeException cause = null;
        try {
            Object copy = type.create(values);
            if (wanted.matches(type.valuesIn(copy))) {
                return copy;
            }
        } catch (ClassCastException | IllegalArgumentException error) {
            cause = error;
        }
        throw new IllegalArgumentException("cannot replace the placeholders in " + record.getClass().getName()
                + ": its constructor refuses or changes their results; use a Map, or a generated record", cause);
    }

    private static Object[] fields(Struct struct, UnaryOperator<Object> part) {
        return Arrays.stream(struct.fieldValues()).map(part).toArray();
    }

    /** A generated class has one public constructor. */
    private static Object create(Class<?> type, Object... arguments) {
        try {
            return type.getConstructors()[0].newInstance(arguments);
        } catch (ReflectiveOperationException error) {
            throw new IllegalStateException("cannot create " + type.getName() + ": " + error + "; export its package to the client", error);
        }
    }
}
