/** An argument with a name, from {@link Zhit#named}. */
public static final class Named {
    private final String name;
    private final Object value;

    private Named(String name, Object value) {
        this.name = name;
        this.value = value;
    }
}

/** The positional parameters as the caller knows them, from {@link Zhit#names}. */
public static final class Names {
    private final List<String> parameters;

    private Names(List<String> parameters) {
        this.parameters = parameters;
    }
}

/** Pass this as an argument of a call to receive the pieces that the method sends. */
public static final class Into {
    private final OutputStream stream;

    /**
     * Chooses the target of the pieces.
     *
     * @param stream gets each piece as it arrives, and stays open. After an exception, its bytes are invalid
     */
    public Into(OutputStream stream) {
        this.stream = Objects.requireNonNull(stream, "stream");
    }

    /**
     * Lets a fake in a unit test write the pieces.
     *
     * @return the stream
     */
    public OutputStream destination() {
        return stream;
    }
}
