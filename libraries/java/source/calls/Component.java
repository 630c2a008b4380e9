/** A component of a record. With reflection, this file also compiles and runs before Java 16, which has brought records. */
private static final class Component {
    private static final ClassValue<List<Component>> OF_RECORD = new ClassValue<>() {
        @Override
        protected List<Component> computeValue(Class<?> type) {
            List<Component> components = new ArrayList<>();
            try {
                for (Object one : (Object[]) Class.class.getMethod("getRecordComponents").invoke(type)) {
                    components.add(new Component((Method) one.getClass().getMethod("getAccessor").invoke(one)));
                }
            } catch (ReflectiveOperationException error) {
                throw new IllegalArgumentException("cannot list the components of " + type.getName(), error);
            }
            return components;
        }
    };

    private final Method accessor;
    private final String name;

    private Component(Method accessor) {
        this.accessor = accessor;
        this.name = accessor.getName();
        accessor.trySetAccessible();
    }

    static boolean isRecord(Class<?> type) {
        return type.getSuperclass() != null && type.getSuperclass().getName().equals("java.lang.Record");
    }

    /** Returns this name if `names` has it. Otherwise, pageCount also finds page_count. Returns null unless exactly one name fits. */
    String findIn(Collection<?> names) {
        if (names.contains(name)) {
            return name;
        }
        Object[] found = names.stream().filter(one -> one instanceof String && ((String) one).replace("_", "").equalsIgnoreCase(name)).toArray();
        return found.length == 1 ? (String) found[0] : null;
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
