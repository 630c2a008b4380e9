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
 * A typed {@link Later}.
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
