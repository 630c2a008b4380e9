/**
 * The block that {@link Builder#later} runs.
 *
 * @param <T> the type of its result
 * @param <E> its checked exception, besides {@link IOException}
 */
@FunctionalInterface
public interface LaterWork<T, E extends Exception> {
    /**
     * Collects the calls.
     *
     * @param instance stands for the server's instance
     * @return the result for {@code later}, such as one or more placeholders
     * @throws E to send nothing
     * @throws IOException likewise
     */
    T run(Later instance) throws E, IOException;
}

/**
 * A placeholder for the result of a call in {@link Builder#later}, or for the instance. Within its block, you can pass it to later calls,
 * even inside a list or a map, and call it if its result will be a {@link Handle}.
 */
public static final class Later {
    private final Plan plan;
    private final int index; // 0 for the instance.
    private final String source;

    private Later(Plan plan, int index, String source) {
        this.plan = plan;
        this.index = index;
        this.source = source;
    }

    /**
     * Adds a call to the block, with a copy of its arguments.
     *
     * @param method the name of the method
     * @param args its arguments. They may include {@link Zhit#named} ones, {@link Zhit#names} and placeholders of this block
     * @return a placeholder for its result
     * @throws IllegalArgumentException if the client cannot send an argument, such as a stream, an {@link Into} or a {@link Control}
     * @throws IllegalStateException if the block has ended
     */
    public Later call(String method, Object... args) {
        return plan.call(index, Objects.requireNonNull(method, "method"), args, false);
    }

    /**
     * Returns the result, like {@link #get(Class)} with {@code Object.class}.
     *
     * @return the result
     */
    public Object get() {
        return get(Object.class);
    }

    /**
     * Returns the result after the block, converted as by {@link Zhit#call(Class, String, Object...)}. Any handles in it are closed.
     *
     * @param <T> the type of the result
     * @param type the class of the result
     * @return the result
     * @throws IllegalStateException if there is no result. Its cause is the exception that {@code later} threw
     * @throws ClassCastException if the type cannot hold the result exactly
     */
    public <T> T get(Class<T> type) {
        return plan.result(index, source, Objects.requireNonNull(type, "type"));
    }

    /** Throws {@link IllegalStateException} within the block, where the text would be mistaken for the result. */
    @Override
    public String toString() {
        if (!plan.isSealed()) {
            throw new IllegalStateException("cannot use " + describe() + " as text: its block has not run yet; "
                    + "pass the placeholder itself to a call, or read the result after the block");
        }
        return describe();
    }

    private String describe() {
        return index == 0 ? "the placeholder for the instance" : "the placeholder for the result of " + source;
    }

    private int indexFor(Object user) {
        if (user != plan) {
            throw new IllegalArgumentException(describe() + " works only in its block; pass the result of its get");
        } else if (index == 0) {
            throw new IllegalArgumentException("the instance is not a handle; pass the result of a call");
        }
        return index;
    }
}
