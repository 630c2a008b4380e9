/** Returns a list that computes each item when it is read. */
private static List<Object> view(int size, IntFunction<Object> items) {
    return new AbstractList<>() {
        @Override
        public Object get(int index) {
            return items.apply(Objects.checkIndex(index, size));
        }

        @Override
        public int size() {
            return size;
        }
    };
}

private static ProtocolException invalid(String cause) {
    return new ProtocolException("cannot read the reply: " + cause);
}

/** Returns a part of a reply, which must have this type. */
private static <T> T expect(Class<T> type, Object part, String name) throws ProtocolException {
    if (!type.isInstance(part)) {
        throw invalid(name + " is missing, or has a wrong type");
    }
    return type.cast(part);
}
