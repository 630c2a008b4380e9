/** Cached information about a record class. It uses reflection so that this file also works before Java 16, which introduced records. */
private static final class RecordType {
    private static final ClassValue<RecordType> OF_CLASS = new ClassValue<>() {
        @Override
        protected RecordType computeValue(Class<?> type) {
            try {
                return type.getSuperclass() != null && type.getSuperclass().getName().equals("java.lang.Record") ? new RecordType(type) : null;
            } catch (ReflectiveOperationException error) {
                throw new IllegalArgumentException("cannot list the components of " + type.getName(), error);
            }
        }
    };

    private final Component[] components;
    private final Constructor<?> constructor;

    private RecordType(Class<?> type) throws ReflectiveOperationException {
        var found = (Object[]) Class.class.getMethod("getRecordComponents").invoke(type);
        Class<?>[] classes = new Class<?>[found.length];
        components = new Component[found.length];
        for (int i = 0; i < found.length; i++) {
            components[i] = new Component((Method) found[i].getClass().getMethod("getAccessor").invoke(found[i]));
            classes[i] = components[i].accessor.getReturnType();
        }
        constructor = type.getDeclaredConstructor(classes);
        constructor.trySetAccessible();
    }

    /** Returns null unless the class is a record. */
    static RecordType of(Class<?> type) {
        return OF_CLASS.get(type);
    }

    /** Returns null unless the type is an array or a List of records. */
    static RecordType ofItems(Type type) {
        Class<?> raw = Converter.rawClass(type);
        if (raw == List.class && type instanceof ParameterizedType) {
            return of(Converter.rawClass(((ParameterizedType) type).getActualTypeArguments()[0]));
        }
        return raw.isArray() ? of(raw.getComponentType()) : null;
    }

    Object[] valuesIn(Object record) {
        return Arrays.stream(components).map(component -> component.valueIn(record)).toArray();
    }

    Object create(Object[] arguments) {
        try {
            return constructor.newInstance(arguments);
        } catch (ReflectiveOperationException error) {
            Throwable cause = error instanceof InvocationTargetException ? error.getCause() : error;
            var refused = new ClassCastException("cannot create the record: " + cause);
            refused.initCause(cause);
            throw refused;
        }
    }

    /** Creates the records row by row, so that the first error is the same as for a list of maps. */
    Object[] createAll(Columns columns) {
        var sources = new Column[components.length];
        Arrays.setAll(sources, i -> columns.byName.get(components[i].findIn(columns.byName.keySet())));
        var records = (Object[]) Array.newInstance(constructor.getDeclaringClass(), columns.rows);
        var arguments = new Object[components.length];
        for (int row = 0; row < records.length; row++) {
            try {
                for (int i = 0; i < sources.length; i++) {
                    if (sources[i] == null) {
                        throw components[i].missing();
                    }
                    arguments[i] = components[i].convert(sources[i].get(row));
                }
                records[row] = create(arguments);
            } catch (ClassCastException error) {
                throw Converter.inItem(row, error);
            }
        }
        return records;
    }
}
