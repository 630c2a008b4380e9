/** For generated code: the base of a typed handle. */
public abstract static class Stub implements Remote, Sendable {
    private final Handle handle;

    /**
     * Wraps a handle.
     *
     * @param handle the handle
     */
    protected Stub(Handle handle) {
        this.handle = handle;
    }

    @Override
    public void close() {
        handle.close();
    }

    @Override
    public String saveHandle() {
        return handle.save();
    }

    @Override
    public Object toZhit() {
        return handle;
    }

    @Override
    public String toString() {
        return handle.toString();
    }
}

/** For generated code: the base of a typed placeholder for a handle or the instance. */
public abstract static class Planned implements Placeholder {
    private final Later later;

    /**
     * Wraps a placeholder.
     *
     * @param call supplies the {@link Later}
     */
    protected Planned(Sendable call) {
        later = (Later) call.toZhit();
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

/** For generated code: the base of a record or tuple. Two are equal if their fields are, and arrays are compared by content. */
public abstract static class Struct implements Sendable {
    private final Layout<?> layout;
    private Object origin; // The result that it was read from, if that has more fields or another class. Equality ignores it.
    private Snapshot arrived; // Its fields as they were read. Null unless `origin` has attributes.

    /**
     * Creates a record or tuple.
     *
     * @param layout the codec of a record, or null for a tuple
     */
    protected Struct(Codec<?> layout) {
        this.layout = (Layout<?>) layout;
    }

    /**
     * Lists the fields.
     *
     * @return a new array with their values, in order
     */
    protected abstract Object[] fieldValues();

    @Override
    public Object toZhit() {
        return layout == null ? new Tuple(Arrays.asList(fieldValues())) : layout.pack(fieldValues(), origin, arrived);
    }

    private void writeTo(Encoder encoder, int depth) {
        if (layout != null && layout.isPlain && origin == null) {
            layout.writePlainly(encoder, fieldValues(), depth);
        } else {
            encoder.value(toZhit(), depth);
        }
    }

    @Override
    public boolean equals(Object other) {
        return other != null && other.getClass() == getClass() && Arrays.deepEquals(fieldValues(), ((Struct) other).fieldValues());
    }

    @Override
    public int hashCode() {
        return Arrays.deepHashCode(fieldValues());
    }

    @Override
    public String toString() {
        Object[] values = fieldValues();
        List<Object> parts = view(values.length, index -> {
            String text = Arrays.deepToString(new Object[] {values[index]});
            return (layout == null ? "" : layout.names.get(index) + "=") + text.substring(1, text.length() - 1);
        });
        return getClass().getSimpleName() + parts;
    }
}

/** For generated code: the base of a method's optional arguments. A call omits those that are not set. */
public abstract static class Optionals {
    private final Map<String, Object> values = new LinkedHashMap<>();
    private List<Object> more = List.of();

    /** Starts without arguments. */
    protected Optionals() {
    }

    /**
     * Sets an argument.
     *
     * @param name the server's name for it
     * @param value its value, which may be null
     */
    protected final void setOption(String name, Object value) {
        values.put(name, value);
    }

    /**
     * Returns an argument.
     *
     * @param <T> the type with which it was set
     * @param name the server's name for it
     * @return its value, or null if it is not set
     */
    @SuppressWarnings("unchecked") // The generated getter and setter have the same type.
    protected final <T> T getOption(String name) {
        Object value = values.get(name);
        return (T) (value instanceof Pending ? ((Pending<?>) value).get() : value);
    }

    /**
     * Sets the arguments for Python's {@code *args}.
     *
     * @param items the arguments
     */
    protected final void setMore(Object[] items) {
        more = Arrays.asList(items.clone());
    }

    /**
     * Returns the arguments for Python's {@code *args}.
     *
     * @return the arguments
     */
    protected final List<Object> getMore() {
        return Collections.unmodifiableList(more);
    }

    @Override
    public boolean equals(Object other) {
        return other != null && other.getClass() == getClass()
                && values.equals(((Optionals) other).values) && more.equals(((Optionals) other).more);
    }

    @Override
    public int hashCode() {
        return Objects.hash(values, more);
    }

    @Override
    public String toString() {
        return getClass().getSimpleName() + values + (more.isEmpty() ? "" : more);
    }
}
