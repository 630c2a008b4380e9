/** A component of a record. */
private static final class Component {
    private final Method accessor;
    private final String name;
    private final Type type;
    private final Class<?> box;

    Component(Method accessor) {
        this.accessor = accessor;
        this.name = accessor.getName();
        this.type = accessor.getGenericReturnType();
        this.box = Converter.BOXES.getOrDefault(accessor.getReturnType(), accessor.getReturnType());
        accessor.trySetAccessible();
    }

    Object convert(Object value) {
        Object plain = Converter.plain(box, value);
        return plain != null ? plain : Converter.part(type, value, name);
    }

    ClassCastException missing() {
        return new ClassCastException("it has no field " + name);
    }

    /** Finds this component in `names`. Without an exact match, pageCount also matches page_count. Returns null unless the match is unique. */
    String findIn(Collection<?> names) {
        if (names.contains(name)) {
            return name;
        }
        String found = null;
        for (Object one : names) {
            if (one instanceof String && ((String) one).replace("_", "").equalsIgnoreCase(name)) {
                if (found != null) {
                    return null;
                }
                found = (String) one;
            }
        }
        return found;
    }

    Object valueIn(Object record) {
        try {
            return accessor.invoke(record);
        } catch (ReflectiveOperationException error) {
            Throwable cause = error instanceof InvocationTargetException ? error.getCause() : error;
            throw new IllegalArgumentException("cannot read " + name + " of " + record.getClass().getName() + ": " + cause, cause);
        }
    }
}
