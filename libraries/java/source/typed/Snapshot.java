/** The contents of some values at one moment, with those of their collections, arrays and records. */
private static final class Snapshot {
    private final List<Object> parts = new ArrayList<>();

    Snapshot(Object... values) {
        add(values, 0);
    }

    boolean matches(Object... values) {
        return Arrays.deepEquals(parts.toArray(), new Snapshot(values).parts.toArray());
    }

    boolean hasPlaceholders() {
        return parts.stream().anyMatch(part -> part instanceof Later || part instanceof Planned || part instanceof Pending);
    }

    private void add(Object value, int depth) {
        if (depth > LINE_DEPTH) {
            throw new IllegalArgumentException("it contains itself, or is nested more than " + DEPTH + " deep (DEPTH)");
        } else if (value instanceof Struct) {
            addAll(Arrays.asList(value.getClass(), ((Struct) value).origin), Arrays.asList(((Struct) value).fieldValues()), depth);
        } else if (value instanceof Value) {
            addAll(List.of(((Value) value).type, ((Value) value).details), List.of(((Value) value).content), depth);
        } else if (value instanceof Map) {
            addAll(Map.class, ((Map<?, ?>) value).keySet(), depth);
            addAll(Map.class, ((Map<?, ?>) value).values(), depth);
        } else if (value instanceof Collection) {
            addAll(value instanceof Set ? Set.class : value instanceof Tuple ? Tuple.class : List.class, (Collection<?>) value, depth);
        } else if (value instanceof Object[]) {
            addAll(List.class, Arrays.asList((Object[]) value), depth);
        } else if (value != null && RecordType.of(value.getClass()) != null) {
            addAll(value.getClass(), Arrays.asList(RecordType.of(value.getClass()).valuesIn(value)), depth);
        } else {
            parts.add(value != null && value.getClass().isArray() ? Copies.resolve(value) : value);
        }
    }

    private void addAll(Object kind, Collection<?> items, int depth) {
        parts.add(kind);
        parts.add(items.size());
        items.forEach(item -> add(item, depth + 1));
    }
}
