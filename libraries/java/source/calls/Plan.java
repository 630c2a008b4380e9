/** The calls of one block of {@link Builder#later}, which travel as the request `all`, and their results. Its lock guards it. */
private static class Plan {
    // Servers with an older library still run (docs/compatibility.md), but they refuse `all`.
    private static final String OUTDATED =
            "cannot run later: the server does not know the request `all`; upgrade its library to zhit 0.18.0 or newer";

    private final List<Bulk> parts = new ArrayList<>(); // The lines and buffers of all calls.
    private final List<Long> sizes = new ArrayList<>(); // The bytes of each call. The first call is `open`.
    private long bytes;
    private boolean isSealed;
    private List<Reply> results = List.of(); // Of the calls that have returned.
    private int attempted; // How many calls ran, or may have run.
    private boolean isAnswered;
    private Throwable error;

    Plan(Object[] classArgs) {
        var encoder = new Encoder(this);
        encoder.key("do").quote("open");
        add(encoder, new Arguments("open", classArgs));
    }

    /** Adds a call on the result of an earlier one, or on the instance if `target` is 0. */
    synchronized Later call(int target, String method, Object[] args, boolean acceptsMembers) {
        if (isSealed) {
            throw new IllegalStateException("cannot call " + method + ": its block has ended; move the call into the block");
        }
        var encoder = new Encoder(this);
        encoder.key("method").quote(method);
        if (target > 0) {
            encoder.key("of").line.append(target);
        }
        encoder.accept(false, acceptsMembers);
        add(encoder, new Arguments(method, args));
        return new Later(this, sizes.size() - 1, method);
    }

    private void add(Encoder encoder, Arguments arguments) {
        String method = arguments.method;
        if (arguments.stream != null || arguments.into != null || arguments.control != null) {
            throw new IllegalArgumentException("cannot call " + method + " in later: it takes no InputStream, Into or Control; use connect");
        }
        encoder.arguments(arguments, Server.CLASS); // Asking for the kind would cost a round trip, and a C server accepts these forms too.
        List<Bulk> message = encoder.finish();
        long size = message.get(0).bytes() + encoder.bufferBytes;
        if (sizes.size() == BUFFERS) {
            throw new IllegalArgumentException("cannot call " + method + ": the block has " + BUFFERS + " calls (BUFFERS); split it");
        } else if (size > MESSAGE_BYTES - bytes) {
            throw new IllegalArgumentException(
                    "cannot call " + method + ": the block would have more than " + MESSAGE_BYTES + " bytes (MESSAGE_BYTES); use connect");
        }
        message.subList(1, message.size()).replaceAll(Bulk::copy);
        parts.addAll(message);
        sizes.add(size);
        bytes += size;
    }

    synchronized void seal() {
        isSealed = true;
    }

    synchronized boolean isSealed() {
        return isSealed;
    }

    /** Sends the calls of a sealed plan, ends the Hit, and throws the first error. */
    void run(Zhit hit) throws IOException {
        try {
            var encoder = new Encoder(this);
            encoder.key("do").quote("all");
            encoder.trace(hit.traceparent);
            encoder.key("buffers").list(sizes, 0);
            parts.addAll(0, encoder.finish());
            Reply reply = Reply.toAll(sizes.size());
            send(hit, reply);
            take(hit, reply);
        } finally {
            parts.clear();
            hit.isEndKnown = true; // The server has closed the instance.
            hit.close();
        }
    }

    private void send(Zhit hit, Reply reply) throws IOException {
        setAttempted(sizes.size());
        var request = new Request(parts, null, null);
        request.isLast = true;
        try {
            hit.ask(request, reply);
        } catch (Busy | Lost ending) {
            if (ending instanceof Busy || ((Lost) ending).mayHaveRun == 0) {
                setAttempted(0);
            }
            throw ending;
        }
    }

    private synchronized void setAttempted(int count) {
        attempted = count;
    }

    synchronized void setAnswered(int count) {
        isAnswered = true;
        attempted = count;
    }

    private synchronized void take(Zhit hit, Reply reply) throws IOException {
        Raised closeError = decode(hit, reply);
        List<Reply> replies = reply.replies;
        if (closeError != null && !reply.head.containsKey("ran") && replies.isEmpty()) {
            attempted = 0;
            throw new Raised(List.of(closeError.classes), OUTDATED + " (" + closeError.message + ")", "", List.of(), Map.of());
        } else if (expect(Long.class, reply.head.get("ran"), "the number of calls that ran") != replies.size()) {
            throw invalid("it has " + replies.size() + " results, but says that " + reply.head.get("ran") + " calls ran");
        }
        Raised callError = null;
        for (Reply next : replies) {
            if (callError != null) {
                throw invalid("a result follows an error");
            }
            callError = decode(hit, next);
        }
        if (callError == null && closeError == null && replies.size() < sizes.size()) {
            throw invalid("it has no error, and only " + replies.size() + " of " + sizes.size() + " results");
        }
        setAnswered(replies.size());
        results = callError == null ? replies : replies.subList(0, attempted - 1);
        if (callError != null && closeError != null) {
            callError.addSuppressed(closeError);
        }
        if (callError != null || closeError != null) {
            throw callError != null ? callError : closeError;
        }
    }

    /** Returns the error in the reply, or null. */
    private static Raised decode(Zhit hit, Reply reply) throws IOException {
        try {
            reply.decode(hit);
            reply.references.forEach(Reference::release); // Their objects are gone.
            return null;
        } catch (Raised raised) {
            return raised;
        }
    }

    synchronized void fail(Throwable cause) {
        isSealed = true;
        error = cause;
    }

    synchronized <T> T result(int index, String method, Class<T> type) {
        if (index == 0) {
            throw new IllegalStateException("cannot get the instance: it stays in the server; get the result of a call");
        } else if (index < results.size()) {
            return results.get(index).value(type, method);
        }
        String cause = error == null ? "the call has no reply yet; use get after later has returned"
                : index >= attempted ? "the call did not run" : isAnswered ? "the call has failed" : "the call may have run, but has no reply";
        throw new IllegalStateException("cannot get the result of " + method + ": " + cause, error);
    }
}
