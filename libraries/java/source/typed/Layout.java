/** For generated code: the converted fields of one record or tuple. */
public static final class Fields {
    private final Object[] values;

    private Fields(int count) {
        values = new Object[count];
    }

    /**
     * Returns a field.
     *
     * @param <T> the type of its codec
     * @param index its position
     * @return its value
     */
    @SuppressWarnings("unchecked") // The generated constructor has the types of the codecs.
    public <T> T get(int index) {
        return (T) values[index];
    }
}

/** The codec of a generated record. */
private static final class Layout<T> extends Codec<T> {
    private final String marker; // Null for a plain object.
    private final boolean isPlain; // Whether it is a JSON object without a marker.
    private final Map<String, String> details;
    private final Function<Fields, T> create;
    private final List<String> names;
    private final Supplier<List<Codec<?>>> supplier;
    private volatile Codec<?>[] supplied;

    Layout(String marker, String pythonClass, Function<Fields, T> create, List<String> names, Supplier<List<Codec<?>>> codecs) {
        super(Columns.class, null, null);
        this.marker = marker;
        this.isPlain = marker == null && !names.contains("$");
        this.details = marker == null ? Map.of() : Map.of("class", pythonClass);
        this.create = create;
        this.names = names;
        this.supplier = codecs;
    }

    @Override
    T readOther(Object value) {
        boolean isMarked = Converter.isMarker(value, "dataclass") || Converter.isMarker(value, "namedtuple");
        if (!isMarked && !(value instanceof Map)) {
            throw new ClassCastException("expected a record, got " + Converter.describe(value));
        }
        var map = (Map<?, ?>) (isMarked ? ((Value) value).content : value);
        Codec<?>[] codecs = codecs();
        var fields = new Fields(codecs.length);
        for (int i = 0; i < codecs.length; i++) {
            Object field = map.get(names.get(i));
            if (field == null) {
                checkPresence(i, map.keySet());
            }
            fields.values[i] = codecs[i].readPart(field, names.get(i));
        }
        T record = create.apply(fields);
        if (map.size() > codecs.length || isMarked && !details.equals(((Value) value).details)) {
            ((Struct) record).origin = value;
            boolean hasAttributes = isMarked && ((Value) value).details.containsKey("attributes");
            ((Struct) record).arrived = hasAttributes ? new Snapshot(((Struct) record).fieldValues()) : null;
        }
        return record;
    }

    /** Reads columns without building a map for each row. */
    @Override
    List<T> readAll(Object value) {
        if (!(value instanceof Columns) || ((Columns) value).byName.size() != names.size()
                || !((Columns) value).byName.keySet().containsAll(names)) {
            return super.readAll(value);
        }
        var columns = (Columns) value;
        Column[] sources = names.stream().map(columns.byName::get).toArray(Column[]::new);
        Codec<?>[] codecs = codecs();
        var fields = new Fields(codecs.length);
        List<T> records = new ArrayList<>(columns.rows);
        try {
            for (int row = 0; row < columns.rows; row++) {
                for (int i = 0; i < sources.length; i++) {
                    fields.values[i] = codecs[i].readPart(sources[i].get(row), sources[i].name);
                }
                records.add(create.apply(fields));
            }
        } catch (ClassCastException error) {
            throw Converter.inItem(records.size(), error);
        }
        return records;
    }

    /**
     * Keeps the class and the further fields of `origin`, which may be null. Its attributes, such as the value of a cached_property, may
     * derive from the fields, so a changed record goes without them.
     */
    Object pack(Object[] values, Object origin, Snapshot arrived) {
        Codec<?>[] codecs = codecs();
        Value marked = origin instanceof Value ? (Value) origin : null;
        Map<Object, Object> fields = new LinkedHashMap<>();
        if (origin != null) {
            fields.putAll((Map<?, ?>) (marked == null ? origin : marked.content));
        }
        for (int i = 0; i < codecs.length; i++) {
            fields.put(names.get(i), codecs[i].send(values[i]));
        }
        if (marked != null) {
            Map<String, Object> kept = new LinkedHashMap<>(marked.details);
            if (arrived != null && !arrived.matches(values)) {
                kept.remove("attributes");
            }
            return new Value(marked.type, fields, kept);
        }
        return marker == null ? fields : new Value(marker, fields, details);
    }

    /** Writes the same as {@link #pack} would give, without building a map. */
    void writePlainly(Encoder encoder, Object[] values, int depth) {
        Codec<?>[] codecs = codecs();
        encoder.line.append('{');
        for (int i = 0; i < codecs.length; i++) {
            encoder.key(names.get(i)).value(codecs[i].send(values[i]), depth + 1);
        }
        encoder.line.append('}');
    }

    /** A field of the type `T?` may be missing, unless an unknown field suggests that it has been renamed. */
    private void checkPresence(int index, Set<?> present) {
        if (!present.contains(names.get(index)) && (codecs()[index].nulls != Codec.Nulls.DECLARED || !names.containsAll(present))) {
            throw new ClassCastException("it has no field " + names.get(index));
        }
    }

    private Codec<?>[] codecs() {
        if (supplied == null) {
            supplied = supplier.get().toArray(new Codec<?>[0]);
        }
        return supplied;
    }
}
