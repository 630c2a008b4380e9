/** A generated record, enum, handle or placeholder. Any call accepts it as an argument. */
@FunctionalInterface
public interface Sendable {
    /**
     * Converts this object for a call.
     *
     * @return the value to send, such as a {@link Handle} or a {@link Value}
     */
    Object toZhit();
}

/** The base of each generated interface for {@code later}. */
public interface Placeholder extends Sendable {
    @Override
    default Object toZhit() {
        throw new UnsupportedOperationException("cannot send " + getClass().getName() + ": it is a fake; pass the result of a call");
    }
}

/** The base of each generated interface for handles. A fake inherits both methods. */
public interface Remote extends AutoCloseable {
    /** Lets the server drop the object, like {@link Handle#close}. */
    @Override
    default void close() {
    }

    /**
     * Saves the handle, like {@link Handle#save}.
     *
     * @return the text for the main interface's {@code restore} method of this type
     */
    default String saveHandle() {
        throw Invocation.unimplemented(this, "saveHandle");
    }
}

/**
 * A typed {@link Generator}. A fake can return {@code list::iterator}.
 *
 * @param <T> the type of the items
 */
@FunctionalInterface
public interface Items<T> extends Iterable<T>, AutoCloseable {
    /** Lets the server close the generator. You need this only if you do not read all items. */
    @Override
    default void close() {
    }
}

/**
 * A typed {@link Later}. A generated method that takes one as an argument takes all its required arguments in this form.
 *
 * @param <T> the type of the result
 */
@FunctionalInterface
public interface Pending<T> {
    /**
     * Returns the result after the block, and throws like {@link Later#get(Class)}.
     *
     * @return the result
     */
    T get();

    /**
     * Changes the type, for an argument that the server declares differently. The value is sent as it is.
     *
     * @param <U> the new type
     * @param type its class, such as {@code Long.class} or {@code List.class}
     * @return a placeholder whose {@code get} converts like {@link Later#get(Class)}
     */
    default <U> Pending<U> as(Class<? super U> type) {
        return new Composed<>(this, type);
    }

    /**
     * Wraps a value that you already have.
     *
     * @param <T> its type
     * @param value the value, which may be null
     * @return an argument to pass beside placeholders
     */
    static <T> Pending<T> of(T value) {
        return () -> value;
    }

    /**
     * Combines placeholders into a list.
     *
     * @param <T> the type of the items
     * @param items the placeholders
     * @return a placeholder for the list
     */
    static <T> Pending<List<T>> list(Collection<? extends Pending<? extends T>> items) {
        return new Composed<>(new ArrayList<>(items), Object.class);
    }

    /**
     * Combines placeholders into a set.
     *
     * @param <T> the type of the items
     * @param items the placeholders
     * @return a placeholder for the set
     */
    static <T> Pending<Set<T>> set(Collection<? extends Pending<? extends T>> items) {
        return new Composed<>(new LinkedHashSet<>(items), Object.class);
    }

    /**
     * Combines placeholders into a map.
     *
     * @param <K> the type of the keys
     * @param <V> the type of the values
     * @param entries the placeholders for both
     * @return a placeholder for the map
     */
    static <K, V> Pending<Map<K, V>> map(Map<? extends Pending<? extends K>, ? extends Pending<? extends V>> entries) {
        return new Composed<>(new LinkedHashMap<>(entries), Object.class);
    }
}

/**
 * A typed {@link LaterWork}.
 *
 * @param <S> the generated interface that stands for the instance
 * @param <T> the type of the block's result
 * @param <E> its checked exception, besides {@link IOException}
 */
@FunctionalInterface
public interface TypedWork<S, T, E extends Exception> {
    /**
     * Collects the calls.
     *
     * @param instance stands for the server's instance
     * @return the result for {@code later}, such as one or more placeholders
     * @throws E to send nothing
     * @throws IOException likewise
     */
    T run(S instance) throws E, IOException;
}
