/**
 * The code that {@link #with(Work, Object...) with} runs.
 *
 * @param <T> the type of its result
 * @param <E> its checked exception, besides {@link IOException}
 */
@FunctionalInterface
public interface Work<T, E extends Exception> {
    /**
     * Makes the calls.
     *
     * @return the result for {@code with}
     * @throws E to roll back
     * @throws IOException likewise
     */
    T run() throws E, IOException;
}

/**
 * Like {@link Work}, without a result.
 *
 * @param <E> its checked exception, besides {@link IOException}
 */
@FunctionalInterface
public interface VoidWork<E extends Exception> {
    /**
     * Makes the calls.
     *
     * @throws E to roll back
     * @throws IOException likewise
     */
    void run() throws E, IOException;
}
