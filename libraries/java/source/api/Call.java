/**
 * Creates this Hit's instance of a Python class. Without it, the first call creates one without arguments.
 *
 * @param args the arguments of the class, as for {@link #call(Class, String, Object...)}
 * @return this Hit. Its {@link #close} waits until the instance is closed
 * @throws IOException as for a call. Any exception also closes the Hit
 * @throws IllegalStateException if the class has {@code __exit__} but no {@code close}, and so needs {@link #with(Work, Object...) with}
 */
public Zhit open(Object... args) throws IOException {
    mustAskForEnding &= endsSession; // A C server may still hold objects of earlier web requests.
    try {
        mustCloseInstance = Boolean.TRUE.equals(new Call("open", null).with("open", args).run().head.get("close"));
        return this;
    } catch (IOException | RuntimeException error) {
        isEndKnown = true;
        abort("the Hit is closed, because open has failed");
        throw error;
    }
}

/**
 * Opens the instance, runs your code and closes the Hit, like Python's {@code with}. If the class has {@code __exit__}, a normal end
 * commits or throws. An exception rolls back, and passes unchanged. In a session's last web request, pass no arguments: the block then
 * continues with the session's instance.
 *
 * @param <T> the type of the result
 * @param <E> the checked exception of {@code work}
 * @param work makes the calls
 * @param args the arguments of the class, as for {@link #open}
 * @return the result of {@code work}
 * @throws E if {@code work} throws it
 * @throws Lost if the Hit ended before it could commit, or if its last call timed out, was cancelled or is still running
 * @throws IOException as for {@link #open} and {@link #close}
 * @throws IllegalStateException if the Hit has a {@code ttl}, and resumes a session or has a class with {@code __exit__}
 */
public <T, E extends Exception> T with(Work<T, E> work, Object... args) throws E, IOException {
    Objects.requireNonNull(work, "work");
    isInBlock = true;
    T result;
    try {
        boolean continuesSession = keepsSession && resumedKey != null;
        if (!continuesSession && (!endsSession || !new Arguments("open", args).isEmpty())) {
            open(args);
        }
        if (continuesSession || (hasExit && keepsSession)) {
            throw new IllegalStateException("cannot use with on a Hit with ttl: __exit__ would not run at the end of the block; "
                    + "use with in the session's last web request");
        }
        result = work.run();
        if (mayHaveExit()) {
            commit();
        }
    } catch (Throwable error) {
        closeAfterError();
        throw error;
    }
    end(Leaving.NORMALLY);
    return result;
}

/**
 * Like {@link #with(Work, Object...)}, for code without a result.
 *
 * @param <E> the checked exception of {@code work}
 * @param work makes the calls
 * @param args the arguments of the class
 * @throws E if {@code work} throws it
 * @throws IOException as for the other form
 */
public <E extends Exception> void with(VoidWork<E> work, Object... args) throws E, IOException {
    Objects.requireNonNull(work, "work");
    with(() -> {
        work.run();
        return null;
    }, args);
}

/**
 * Calls a method of the server, like {@link #call(Class, String, Object...)} with {@code Object.class}.
 *
 * @param method its name
 * @param args its arguments
 * @return null, a Boolean, Long, BigInteger, Double, String, array of bytes or numbers, List, Set, Map, {@link Handle},
 *     {@link Generator} or {@link Value}
 * @throws IOException as for the other form
 */
public Object call(String method, Object... args) throws IOException {
    return call(Object.class, method, args);
}

/**
 * Calls a method of the server, and converts its result.
 *
 * @param <T> the type of the result
 * @param type such as {@code int.class}, {@code double[].class} or {@code Handle.class}; for several results, a record or {@link Tuple}
 * @param method the name of the method
 * @param args its arguments. They may include {@link #named} ones, one {@link InputStream}, one {@link Into} and one {@link Control}
 * @return the result
 * @throws Raised if the method has failed, or the server has refused an argument. The Hit goes on
 * @throws ZhitException as for {@link #ask(byte[])}
 * @throws ProtocolException if the reply is invalid. The Hit goes on
 * @throws IOException if one of the streams throws it. This ends the Hit
 * @throws IllegalArgumentException if the client cannot send an argument. Nothing ran
 * @throws IllegalStateException if the class needs {@link #with(Work, Object...) with}. This ends the Hit, and rolls back
 * @throws ClassCastException if the type cannot hold the result exactly. The method has run
 */
public <T> T call(Class<T> type, String method, Object... args) throws IOException {
    return new Call("call", null).invoke(type, method, args);
}

/**
 * Lists the methods of the server.
 *
 * @return the signature of each method, as human-readable text
 * @throws IOException as for a call
 */
public List<String> signatures() throws IOException {
    return List.of(new Call("list", null).run().value(String[].class, "list"));
}

/**
 * Gives a name to an argument of a call.
 *
 * @param name the name of the parameter
 * @param value the argument
 * @return an argument for {@code call} and {@link #open}
 */
public static Named named(String name, Object value) {
    return new Named(Objects.requireNonNull(name, "name"), value);
}

/**
 * Guards the positional arguments of a call. If the server has moved one of these parameters, the call throws {@link Raised} without running.
 *
 * @param parameters the names of the method's positional parameters, in order
 * @return an argument for {@code call}, which many calls may share
 */
public static Names names(String... parameters) {
    return new Names(List.of(parameters));
}
