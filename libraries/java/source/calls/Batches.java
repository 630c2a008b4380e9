/** Buffers the items of a C server's generator until the caller reads them. */
private static final class Batches {
    private static final int FIRST_ITEMS = 16; // A loop that ends early wastes little.
    private static final int MAX_ITEMS = 512;
    private static final long QUICK_NANOS = 50_000_000; // A quicker batch doubles the next one, and a slower one halves it.

    private final Queue<Object> items = new LinkedList<>(); // An item may be null.
    private int size = FIRST_ITEMS;
    private boolean isComplete; // The server has no more items, and none has been dropped.
    private boolean isUnanswered;

    /** Returns whether there is an item to take. */
    boolean fill(Reference generator) throws IOException {
        while (items.isEmpty() && !isComplete) {
            if (isUnanswered) {
                throw new IllegalStateException("cannot read on: the generator's last batch has not arrived; call its method again");
            }
            long start = System.nanoTime();
            Call call = generator.begin("next").batch(size);
            isUnanswered = true;
            Reply reply = call.run();
            isUnanswered = false;
            size = System.nanoTime() - start < QUICK_NANOS ? Math.min(2 * size, MAX_ITEMS) : Math.max(size / 2, 1);
            List<?> batch = expect(List.class, reply.value, "the batch");
            items.addAll(batch);
            isComplete = reply.isDone();
        }
        return !items.isEmpty();
    }

    <T> T take(Class<T> type) {
        Object item = items.remove();
        try {
            return Converter.convert(item, type, "the result of the generator");
        } catch (RuntimeException error) {
            releaseHandles(item); // The caller never gets them.
            throw error;
        }
    }

    void drop() {
        isComplete = false;
        releaseHandles(items);
        items.clear();
    }

    private static void releaseHandles(Object value) {
        if (value instanceof Handle) {
            ((Handle) value).reference.release();
        } else if (value instanceof Map) {
            releaseHandles(((Map<?, ?>) value).values());
        } else if (value instanceof Collection) {
            ((Collection<?>) value).forEach(Batches::releaseHandles);
        }
    }
}
