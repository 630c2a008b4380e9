/** Converts the parts of tuples, dicts, lists and sets for a {@link Codec}. */
private static final class Containers {
    static Fields readTuple(Object value, Codec<?>[] codecs) {
        List<?> items = Converter.items(value, Tuple.class);
        if (items.size() != codecs.length) {
            throw new ClassCastException("it has " + items.size() + " items instead of " + codecs.length);
        }
        var fields = new Fields(codecs.length);
        Arrays.setAll(fields.values, i -> codecs[i].readPart(items.get(i), i));
        return fields;
    }

    static Object writeTuple(Object tuple, Codec<?>[] codecs) {
        Object[] items = ((Struct) tuple).fieldValues();
        return new Tuple(view(items.length, i -> codecs[i].send(items[i])));
    }

    static <K, V> Map<K, V> readMap(Object value, Codec<K> keys, Codec<V> values) {
        if (!(value instanceof Map)) {
            throw Converter.mismatch(value, Map.class);
        }
        Map<K, V> map = new LinkedHashMap<>();
        ((Map<?, ?>) value).forEach((key, item) -> map.put(keys.readPart(key, key), values.readPart(item, key)));
        if (map.size() < ((Map<?, ?>) value).size()) {
            throw new ClassCastException("two of its keys are equal in Java");
        }
        return map;
    }

    /** Records that differ only in the fields of a subclass are equal in Java. */
    static <T> Set<T> toSet(List<T> items) {
        Set<T> set = new LinkedHashSet<>(items);
        if (set.size() < items.size()) {
            throw new ClassCastException("two of its items are equal in Java");
        }
        return set;
    }

    static Object writeMap(Object value, Codec<?> keys, Codec<?> values) {
        Map<Object, Object> map = new LinkedHashMap<>();
        ((Map<?, ?>) value).forEach((key, item) -> map.put(keys.send(key), values.send(item)));
        return map;
    }

    static Object writeAll(Object items, Codec<?> codec, Collection<Object> written) {
        ((Collection<?>) items).forEach(item -> written.add(codec.send(item)));
        return written;
    }
}

/** Converts a generator's items as they are read. */
private static final class TypedGenerator<T> implements Items<T> {
    private final Generator generator;
    private final Codec<T> codec;

    TypedGenerator(Generator generator, Codec<T> codec) {
        this.generator = generator;
        this.codec = codec;
    }

    @Override
    public Iterator<T> iterator() {
        Iterator<Object> items = generator.iterator();
        return new Iterator<>() {
            @Override
            public boolean hasNext() {
                return items.hasNext();
            }

            @Override
            public T next() {
                Object item = items.next();
                try {
                    return codec.result(item, "the generator");
                } catch (RuntimeException error) {
                    Batches.releaseHandles(item); // The caller never gets them.
                    throw error;
                }
            }
        };
    }

    @Override
    public void close() {
        generator.close();
    }
}
