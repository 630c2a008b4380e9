/** The base class of {@link Failed}, {@link Busy} and {@link Lost}. */
public abstract static class ZhitException extends IOException {
    private static final long serialVersionUID = 1L;

    /** The error code from the server or zhit, as an unsigned 32-bit number. */
    public final int code;

    /** A human-readable description of the error. */
    public final String reason;

    ZhitException(int code, String reason) {
        super(reason);
        this.code = code;
        this.reason = reason;
    }
}

/** This request has failed. The Hit goes on. The code 124 means that the {@code timeout} has passed. */
public static class Failed extends ZhitException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception.
     *
     * @param code the code of the server or of zhit
     * @param reason the message
     */
    public Failed(int code, String reason) {
        super(code, reason);
    }
}

/** The method has failed, or the server has refused the call. The Hit goes on. */
public static final class Raised extends Failed {
    private static final long serialVersionUID = 1L;

    /** The name of the error without its module, such as {@code "KeyError"} or the name from {@code zhit_raise}. */
    public final String name;

    /** The message, without the name. */
    public final String message;

    /** Python's traceback. It may be empty. */
    public final String traceback;

    /** The arguments of Python's exception. */
    public final transient Tuple args;

    /** The attributes of Python's exception. */
    public final transient Map<?, ?> attributes;

    private final String[] classes;

    /**
     * Creates the exception, as a fake in a unit test would.
     *
     * @param name the name of the error, such as {@code "KeyError"}
     * @param message the message, without the name
     */
    public Raised(String name, String message) {
        this(List.of(name), message, "", List.of(), Map.of());
    }

    /**
     * Creates the exception with everything that a Python server reports.
     *
     * @param classes the error's class and its base classes, nearest first
     * @param message the message, without the name
     * @param traceback Python's traceback, which may be empty
     * @param args the arguments of Python's exception
     * @param attributes the attributes of Python's exception
     */
    public Raised(List<String> classes, String message, String traceback, List<?> args, Map<?, ?> attributes) {
        super(RAISED, nameOf(classes) + ": " + message);
        this.name = nameOf(classes);
        this.message = message;
        this.traceback = traceback;
        this.args = new Tuple(args);
        this.attributes = attributes;
        this.classes = classes.toArray(new String[0]);
    }

    /**
     * Tests the class of the error, and its base classes.
     *
     * @param kind a name such as {@code "LookupError"} or {@code "builtins:LookupError"}
     * @return whether the error is of this kind
     */
    public boolean is(String kind) {
        return Arrays.stream(classes).anyMatch(own -> own.equals(kind) || withoutModule(own).equals(kind));
    }

    private static String nameOf(List<String> classes) {
        if (classes.isEmpty()) {
            throw new IllegalArgumentException("cannot create the error: it has no class; pass at least one");
        }
        return withoutModule(classes.get(0));
    }

    private static String withoutModule(String name) {
        return name.substring(name.indexOf(':') + 1);
    }
}

/** No slot was free in time (code 5), or the listener found no broker (4). Nothing ran, so you may try again on a new Hit. */
public static class Busy extends ZhitException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception.
     *
     * @param code the code of zhit
     * @param reason the message
     */
    public Busy(int code, String reason) {
        super(code, reason);
    }
}

/** The Hit has ended. Its requests are numbered from 1. You may send those after {@link #mayHaveRun} again on a new Hit. */
public static class Lost extends ZhitException {
    private static final long serialVersionUID = 1L;

    /** The requests up to this number have a reply. */
    public final long answered;

    /** The requests up to this number ran, or may have run. */
    public final long mayHaveRun;

    /**
     * Creates the exception.
     *
     * @param code the code of zhit
     * @param reason the message
     * @param answered the last request with a reply
     * @param mayHaveRun the last request that may have run
     */
    public Lost(int code, String reason, long answered, long mayHaveRun) {
        super(code, reason);
        this.answered = answered;
        this.mayHaveRun = mayHaveRun;
    }
}
