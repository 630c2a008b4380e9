/**
 * A generator in the server. Python sends single items, and a C server sends batches.
 * Its iterators throw {@link UncheckedIOException} with the error of a call. Once it has ended, a new loop throws {@link IllegalStateException}.
 */
public static final class Generator implements Iterable<Object>, AutoCloseable {
    private final Reference reference;
    private final Batches batches; // Null if each item takes one request.
    private Reply ahead; // Without batches: the reply with the next item, or with the result.
    private boolean isDone;

    private Generator(Reference reference, boolean hasBatches) {
        this.reference = reference;
        this.batches = hasBatches ? new Batches() : null;
    }

    @Override
    public Iterator<Object> iterator() {
        return iterator(Object.class);
    }

    /**
     * Converts the items, as a call converts its result.
     *
     * @param <T> the type of the items
     * @param type the class of the items
     * @return the items that have not been read yet
     */
    public <T> Iterable<T> items(Class<T> type) {
        return () -> iterator(type);
    }

    private <T> Iterator<T> iterator(Class<T> type) {
        if (isDone) {
            throw new IllegalStateException("cannot loop over the generator again: it has ended; keep its items in a list");
        }
        return new Iterator<>() {
            @Override
            public boolean hasNext() {
                return !isDone && lookAhead();
            }

            @Override
            public T next() {
                if (!hasNext()) {
                    throw new NoSuchElementException("cannot read an item: the generator has ended");
                } else if (batches != null) {
                    return batches.take(type);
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
        if (!isDone) {
            throw new IllegalStateException("cannot get the result of the generator: it has not ended; read all its items first");
        }
        return batches != null ? Converter.convert(null, type, "the result of the generator") : ahead.value(type, "the generator");
    }

    /** Lets the server close the generator before the next call. You need this only if you do not read all items. */
    @Override
    public void close() {
        reference.release();
        if (batches != null) {
            batches.drop();
        }
    }

    /** Returns whether there is another item. */
    private boolean lookAhead() {
        try {
            if (batches != null) {
                isDone = !batches.fill(reference);
            } else if (ahead == null) {
                ahead = reference.begin("next").run();
                isDone = ahead.isDone();
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error.getMessage(), error);
        }
        if (isDone) {
            close();
        }
        return !isDone;
    }
}
