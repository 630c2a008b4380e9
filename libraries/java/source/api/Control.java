/** Gets the progress of a request, on the thread that waits for the reply. */
@FunctionalInterface
public interface Progress {
    /**
     * Takes one report.
     *
     * @param done how much of the work is done
     * @param total all of the work, or 0 if it is unknown
     * @param text what the server is doing
     * @throws IOException to end the Hit. The request then throws the same exception
     */
    void report(long done, long total, String text) throws IOException;
}

/** Watches and cancels requests. Pass it to {@code ask}, or among the arguments of a call. Many requests may share one. */
public static final class Control {
    private final Set<Exchange> exchanges = ConcurrentHashMap.newKeySet();
    private volatile Progress progress = (done, total, text) -> { };
    private volatile boolean isCancelled;

    /** Creates a control that ignores progress. */
    public Control() {
    }

    /**
     * Chooses the receiver of progress.
     *
     * @param receiver gets each report. It may call {@link #cancel}, but cannot send a request on the same Hit
     * @return this control
     */
    public Control onProgress(Progress receiver) {
        progress = Objects.requireNonNull(receiver, "receiver");
        return this;
    }

    /**
     * Passes a report to the receiver, as a fake in a unit test would.
     *
     * @param done how much of the work is done
     * @param total all of the work, or 0 if it is unknown
     * @param text what the server is doing
     * @throws IOException if the receiver throws it
     */
    public void report(long done, long total, String text) throws IOException {
        progress.report(done, total, text);
    }

    /**
     * Asks the server to stop, and returns at once. Any thread may call this. The request waits for the server's answer, which is
     * usually {@link Failed} with the code 125, and the Hit goes on. But if a stream is still being sent, or a large first
     * request still waits for its slot, the Hit ends with {@link Lost}. Later requests with this control fail without running.
     */
    public void cancel() {
        isCancelled = true;
        exchanges.forEach(Exchange::cancel);
    }

    /**
     * Tests for a cancellation.
     *
     * @return whether {@link #cancel} was called
     */
    public boolean isCancelled() {
        return isCancelled;
    }

    private void watch(Exchange exchange) {
        exchanges.add(exchange);
        if (isCancelled) {
            exchange.cancel();
        }
    }
}
