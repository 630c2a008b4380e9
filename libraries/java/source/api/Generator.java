/** A generator of Python. Each item takes one request. Its iterators throw {@link UncheckedIOException} with the error of a call. */
public static final class Generator implements Iterable<Object>, AutoCloseable {
    private final Reference reference;
    private Reply ahead; // The reply with the next item, or with the result.

    private Generator(Reference reference) {
        this.reference = reference;
    }

    @Override
    public Iterator<Object> iterator() {
        return items(Object.class).iterator();
    }

    /**
     * Converts the items, as a call converts its result.
     *
     * @param <T> the type of the items
     * @param type the class of the items
     * @return the items that have not been read yet
     */
    public <T> Iterable<T> items(Class<T> type) {
        return () -> new Iterator<>() {
            @Override
            public boolean hasNext() {
                return !lookAhead().isDone();
            }

            @Override
            public T next() {
                if (!hasNext()) {
                    throw new NoSuchElementException("cannot read an item: the generator has ended");
                }
                Reply reply = ahead;
                ahead = null;
                return reply.value(type, "the generator");
            }
        };
    }

    /**
     * Returns the value of the generator's {@code return}.
     *
     * @param <T> the type of the result
     * @param type the class of the result
     * @return the result
     * @throws IllegalStateException if the iteration has not reached the end
     */
    public <T> T result(Class<T> type) {
        if (ahead == null || !ahead.isDone()) {
            throw new IllegalStateException("cannot get the result of the generator: it has not ended; read all its items first");
        }
        return ahead.value(type, "the generator");
    }

    /** Lets the server close the generator before the next call. You need this only if you do not read all items. */
    @Override
    public void close() {
        reference.release();
    }

    private Reply lookAhead() {
        if (ahead == null) {
            try {
                ahead = reference.begin("next").run();
            } catch (IOException error) {
                throw new UncheckedIOException(error.getMessage(), error);
            }
            if (ahead.isDone()) {
                close();
            }
        }
        return ahead;
    }
}
