/** For generated code: one call, whose arguments travel by name unless the server needs their positions. */
public static final class Invocation {
    private final String method;
    private final List<Object> args = new ArrayList<>();
    private List<String> positions = List.of(); // The parameters that travel by position.
    private List<Object> more = List.of();
    private int count; // The parameters so far, including omitted ones.
    private String gap; // A positional parameter that was omitted.
    private boolean acceptsMembers;
    private Rehearsal.Step faked; // Null outside `later`.

    /**
     * Begins a call.
     *
     * @param method the server's name for the method
     */
    public Invocation(String method) {
        this.method = method;
    }

    /**
     * Creates the exception for a method that a fake does not override.
     *
     * @param fake the object
     * @param method the name of the method
     * @return the exception
     */
    public static UnsupportedOperationException unimplemented(Object fake, String method) {
        return new UnsupportedOperationException("cannot call " + method + ": " + fake.getClass().getName()
                + " does not implement it; override it");
    }

    /**
     * Runs a block of {@code later} against a fake.
     *
     * @param <T> the type of the block's result
     * @param <E> its checked exception
     * @param fake implements the main interface
     * @param work the block
     * @return its result
     * @throws E if the block throws it
     * @throws IOException if the block or one of the fake's methods throws it
     */
    public static <T, E extends Exception> T rehearse(Object fake, LaterWork<T, E> work) throws E, IOException {
        var plan = new Rehearsal(Objects.requireNonNull(fake, "fake"));
        try {
            T result = work.run(new Later(plan, 0, "open"));
            plan.seal();
            plan.play();
            return result;
        } catch (Throwable error) {
            plan.fail(error);
            throw error;
        }
    }

    /**
     * Combines placeholders into a record or tuple.
     *
     * @param <T> its type
     * @param type its class
     * @param layout the codec of a record, or null for a tuple
     * @param fields a placeholder for each field
     * @return the placeholder for the whole
     */
    public static <T> Pending<T> draft(Class<? super T> type, Codec<?> layout, Object... fields) {
        return new Composed<>(new Draft(type, layout, fields), Object.class);
    }

    /**
     * Asks for the names of the flags in the result.
     *
     * @return this call
     */
    public Invocation acceptMembers() {
        acceptsMembers = true;
        return this;
    }

    /**
     * Names the method that a fake runs for this call in {@code later}.
     *
     * @param owner the interface that declares it
     * @param name its name in Java
     * @param arguments those of its main overload, which may contain placeholders
     * @return this call
     */
    public Invocation fakedBy(Class<?> owner, String name, Object... arguments) {
        faked = new Rehearsal.Step(owner, name, Arrays.asList(arguments));
        return this;
    }

    /**
     * Passes the first parameters by position.
     *
     * @param names their names
     * @return this call
     */
    public Invocation byPosition(String... names) {
        positions = List.of(names);
        return this;
    }

    /**
     * Adds the arguments for Python's {@code *args}. If there are any, the parameters before them travel by position.
     *
     * @param options has the arguments
     * @param names the names of the parameters before them
     * @return this call
     */
    public Invocation more(Optionals options, String... names) {
        more = options.more;
        return more.isEmpty() ? this : byPosition(names);
    }

    /**
     * Passes the next parameter.
     *
     * @param name the server's name for it
     * @param value the argument
     * @param codec its type
     * @return this call
     */
    public Invocation pass(String name, Object value, Codec<?> codec) {
        Object written;
        try {
            written = codec.send(value);
        } catch (IllegalArgumentException error) {
            throw new IllegalArgumentException("cannot send argument " + name + " of " + method + ": " + error.getMessage(), error);
        }
        args.add(count++ < positions.size() ? withoutGap(written) : new Named(name, written));
        return this;
    }

    /**
     * Passes the next parameter if it is set.
     *
     * @param name the server's name for it
     * @param options may have the argument
     * @param codec its type
     * @return this call
     */
    public Invocation passIfSet(String name, Optionals options, Codec<?> codec) {
        if (options.values.containsKey(name)) {
            return pass(name, options.values.get(name), codec);
        }
        gap = count++ < positions.size() && gap == null ? name : gap;
        return this;
    }

    /**
     * Downloads the method's output.
     *
     * @param output as for {@link Into}
     * @return this call
     */
    public Invocation into(OutputStream output) {
        args.add(new Into(output));
        return this;
    }

    /**
     * Calls the server's instance.
     *
     * @param <T> the type of the result
     * @param hit the Hit
     * @param control may be null
     * @param result the type of the result
     * @return the result
     * @throws IOException as for {@link Zhit#call(Class, String, Object...)}
     */
    public <T> T run(Zhit hit, Control control, Codec<T> result) throws IOException {
        return run(hit.new Call("call", null), control, result);
    }

    /**
     * Calls a handle.
     *
     * @param <T> the type of the result
     * @param target the handle
     * @param control may be null
     * @param result the type of the result
     * @return the result
     * @throws IOException as for {@link Zhit#call(Class, String, Object...)}
     */
    public <T> T run(Stub target, Control control, Codec<T> result) throws IOException {
        return run(target.handle.reference.begin("call"), control, result);
    }

    private <T> T run(Call call, Control control, Codec<T> result) throws IOException {
        if (control != null) {
            args.add(control);
        }
        return call.acceptMembers(acceptsMembers).request(result.wanted, method, finish()).value(result, method);
    }

    /**
     * Adds a call that returns a handle to a block.
     *
     * @param target a placeholder
     * @return the placeholder for the handle
     */
    public Sendable plan(Sendable target) {
        Later later = addTo(target);
        return () -> later;
    }

    /**
     * Adds any other call to a block.
     *
     * @param <T> the type of the result
     * @param target a placeholder
     * @param result the type of the result
     * @return the placeholder for the result
     */
    public <T> Pending<T> plan(Sendable target, Codec<T> result) {
        return new PendingValue<>(addTo(target), result);
    }

    private Later addTo(Sendable target) {
        Later object;
        try {
            object = (Later) target.toZhit();
        } catch (UnsupportedOperationException isFake) {
            throw unimplemented(target, faked == null ? method : faked.name);
        }
        if (object.plan instanceof Rehearsal) {
            return ((Rehearsal) object.plan).call(object.index, method, finish(), faked);
        }
        return object.plan.call(object.index, method, finish(), acceptsMembers);
    }

    private Object[] finish() {
        for (Object item : more) {
            args.add(withoutGap(item));
        }
        if (!positions.isEmpty()) {
            args.add(new Names(positions));
        }
        return args.toArray();
    }

    private Object withoutGap(Object positional) {
        if (gap != null) {
            throw new IllegalArgumentException("cannot call " + method + ": " + gap
                    + " is not set, but a later positional argument is; set it too");
        }
        return positional;
    }
}
