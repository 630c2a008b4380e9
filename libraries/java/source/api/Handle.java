/** An object that stays in the server until you close it or its Hit. It can be an argument of calls on the same Hit or session. */
public static final class Handle implements AutoCloseable {
    private final Reference reference;

    private Handle(Reference reference) {
        this.reference = reference;
    }

    /**
     * Calls a method of this object, like {@link Zhit#call(String, Object...)}.
     *
     * @param method its name
     * @param args its arguments
     * @return its result
     * @throws IOException as for {@link Zhit#call(Class, String, Object...)}
     */
    public Object call(String method, Object... args) throws IOException {
        return call(Object.class, method, args);
    }

    /**
     * Calls a method of this object, like {@link Zhit#call(Class, String, Object...)}.
     *
     * @param <T> the type of the result
     * @param type the class of the result
     * @param method the name of the method
     * @param args its arguments
     * @return its result
     * @throws IOException as for {@link Zhit#call(Class, String, Object...)}
     * @throws IllegalStateException if this handle is closed
     */
    public <T> T call(Class<T> type, String method, Object... args) throws IOException {
        return reference.begin("call").invoke(type, method, args);
    }

    /**
     * Returns a text that {@link Zhit#restore} accepts in a later web request of this session. Leave this handle open, because closing it
     * releases the object.
     *
     * @return the text, which does not reveal the session's key
     * @throws IllegalStateException if the Hit is not a session, or this handle is closed
     */
    public String save() {
        return reference.save();
    }

    /** Lets the server drop the object before the next call. It does not wait. */
    @Override
    public void close() {
        reference.release();
    }

    @Override
    public String toString() {
        return reference.toString();
    }
}
