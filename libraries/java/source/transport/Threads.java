/** Threads that start only when a request needs them, and exit when they are idle. */
private static final class Threads {
    private static final long IDLE_SECONDS = 5;
    private static final ExecutorService SENDERS =
            new ThreadPoolExecutor(0, Integer.MAX_VALUE, IDLE_SECONDS, TimeUnit.SECONDS, new SynchronousQueue<>(), Threads::create);
    private static final ScheduledThreadPoolExecutor TIMER = new ScheduledThreadPoolExecutor(1, Threads::createTimer);

    static {
        TIMER.setKeepAliveTime(IDLE_SECONDS, TimeUnit.SECONDS);
        TIMER.allowCoreThreadTimeOut(true);
        TIMER.setRemoveOnCancelPolicy(true);
    }

    /** Waits for a task, and ignores its outcome. Also returns false if this thread is interrupted. */
    static boolean isStillRunning(Future<?> task, int millis) {
        try {
            task.get(millis, TimeUnit.MILLISECONDS);
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
        } catch (CancellationException | ExecutionException | TimeoutException error) {
            return error instanceof TimeoutException;
        }
        return false;
    }

    /**
     * The timer runs none of the application's code, and exits by itself after the last kept connection. With the application's class loader,
     * Tomcat would report it as a leak at an undeploy.
     */
    private static Thread createTimer(Runnable work) {
        Thread thread = create(work);
        try {
            thread.setContextClassLoader(null);
        } catch (SecurityException ignored) {
            // The timer works nevertheless.
        }
        return thread;
    }

    private static Thread create(Runnable work) {
        var thread = new Thread(work, "zhit");
        thread.setDaemon(true);
        return thread;
    }
}
