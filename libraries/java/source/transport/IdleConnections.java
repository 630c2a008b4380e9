/** The connections that wait for their next Hit. Whoever removes one owns it. */
private static final class IdleConnections {
    private static final int MAX_IDLE = 128; // For all routes together, which leaves most file descriptors to the application.
    private static final Deque<KeptConnection> IDLE = new ArrayDeque<>(); // The most recently used comes first.

    /** Returns null if no connection of this route is idle. */
    static synchronized KeptConnection take(Object route) {
        for (Iterator<KeptConnection> links = IDLE.iterator(); links.hasNext();) {
            KeptConnection link = links.next();
            if (link.route.equals(route)) {
                links.remove();
                return link;
            }
        }
        return null;
    }

    /** Refuses an expired connection, because its timer may already have looked for it here. */
    static synchronized boolean offer(KeptConnection link) {
        if (link.hasExpired()) {
            return false;
        }
        if (IDLE.size() == MAX_IDLE) {
            IDLE.removeLast().close();
        }
        IDLE.addFirst(link);
        return true;
    }

    /** Returns false if the connection is not idle. */
    static synchronized boolean remove(KeptConnection link) {
        return IDLE.remove(link);
    }
}
