import java.util.Objects;

/** Assertions for the callers of generated code. */
final class Checks {
    interface Action {
        void run() throws Exception;
    }

    static void equal(Object actual, Object expected) {
        if (!Objects.deepEquals(actual, expected)) {
            throw new AssertionError("expected " + expected + ", got " + actual);
        }
    }

    static <T extends Exception> T fails(Class<T> type, String part, Action action) {
        try {
            action.run();
        } catch (Exception error) {
            if (!type.isInstance(error) || !error.getMessage().contains(part)) {
                throw new AssertionError("expected " + type.getSimpleName() + " with " + part, error);
            }
            return type.cast(error);
        }
        throw new AssertionError("expected " + type.getSimpleName() + " with " + part);
    }
}
