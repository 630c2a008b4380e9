/**
 * Remembers the addresses that have just refused a connection or stayed silent, so that this process tries the others first.
 * This only changes the order: a listener may be back at any moment, so none is ever skipped.
 */
private static final class Setbacks {
    // Longer than an attempt, and short enough for a restarted listener to get its share soon.
    private static final long DELAY_NANOS = TimeUnit.SECONDS.toNanos(5);
    private static final int MAX_ADDRESSES = 1024; // An address that is never dialled again would otherwise stay forever.
    private static final Map<Object, Long> FAILED_AT_NANOS = new ConcurrentHashMap<>(); // By an address's text, or by its IP and port.

    /** Moves the addresses that have just failed to the end, and otherwise keeps their order. */
    static <T> Deque<T> inOrder(List<T> addresses, Function<T, Object> keyOf) {
        Deque<T> ordered = new ArrayDeque<>(addresses.size());
        List<T> failed = new ArrayList<>(0);
        for (T address : addresses) {
            Long failedAt = FAILED_AT_NANOS.get(keyOf.apply(address));
            (failedAt != null && System.nanoTime() - failedAt < DELAY_NANOS ? failed : ordered).add(address);
        }
        ordered.addAll(failed);
        return ordered;
    }

    /** While one Hit finds out whether a failed address is back, the others keep avoiding it. */
    static void onAttempt(Object key) {
        FAILED_AT_NANOS.computeIfPresent(key, (same, earlier) -> System.nanoTime());
    }

    /** Ignores errors such as a rejected certificate, which say more about this Hit than about the address. */
    static void onFailure(Object key, IOException error) {
        for (Throwable cause = error; cause != null && !Thread.currentThread().isInterrupted(); cause = cause.getCause()) {
            if (cause instanceof SocketException || cause instanceof SocketTimeoutException || cause instanceof UnknownHostException) {
                if (FAILED_AT_NANOS.size() >= MAX_ADDRESSES && !FAILED_AT_NANOS.containsKey(key)) {
                    FAILED_AT_NANOS.clear();
                }
                FAILED_AT_NANOS.put(key, System.nanoTime());
                return;
            }
        }
    }

    static void onSuccess(Object key) {
        FAILED_AT_NANOS.remove(key);
    }
}
