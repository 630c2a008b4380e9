/** One request in the format of docs/calls.md. */
private final class Call {
    private final Encoder encoder = new Encoder(Zhit.this);
    private final boolean isOpen; // `open` assumes a Python class: only those take arguments, and asking could create the instance early.
    private InputStream stream;
    private Into into;
    private Control control;
    private boolean asksForEnding;
    private boolean acceptsMembers; // Whether flags arrive with the names of their members.

    Call(String action, Long object) {
        isOpen = action.equals("open");
        encoder.key("do").value(action, 0);
        encoder.trace(traceparent);
        if (object != null) {
            encoder.key("object").value(object, 0);
        }
    }

    <T> T invoke(Class<T> type, String method, Object[] args) throws IOException {
        return request(Objects.requireNonNull(type, "type"), method, args).value(type, method);
    }

    Reply request(Class<?> type, String method, Object[] args) throws IOException {
        encoder.key("method").quote(Objects.requireNonNull(method, "method"));
        if (mustAskForEnding) {
            askForEnding();
        }
        return with(method, args).run(type);
    }

    private void askForEnding() {
        asksForEnding = true;
        encoder.key("ask_exit").value(true, 0);
        if (!keepsSession) {
            encoder.key("ask_close").value(true, 0);
            if (!isInBlock) {
                encoder.key("outside_block").value(true, 0);
            }
        }
    }

    Call with(String method, Object[] args) throws IOException {
        var arguments = new Arguments(method, args);
        stream = arguments.stream;
        into = arguments.into;
        control = arguments.control;
        if (!encoder.arguments(arguments, isOpen ? Server.CLASS : server)) {
            server = identifyServer();
            encoder.arguments(arguments, server);
        }
        return this;
    }

    Call acceptMembers(boolean accepts) {
        acceptsMembers = accepts;
        return this;
    }

    Call batch(int items) {
        encoder.key("batch").value(items, 0);
        return this;
    }

    /** Gives `close` an exception for __exit__. The caller's own stays here, because its message may contain secrets. */
    Call raised(String message) {
        var classes = List.of("builtins:RuntimeError", "builtins:Exception");
        encoder.key("raised").value(Map.of("classes", classes, "message", message, "args", List.of(message), "traceback", ""), 0);
        return this;
    }

    /** Tells a C server from a Python class by its signatures: only a C server lists parameter types. */
    private Server identifyServer() throws IOException {
        var list = new Call("list", null);
        list.control = control;
        try {
            String signatures = String.join(",", list.run().value(String[].class, "list"));
            return Pattern.compile("\\w\\s+\\w|[\\[<?]").matcher(signatures).find() ? Server.NATIVE : Server.CLASS;
        } catch (Raised error) {
            return Server.CLASS; // Only a Python factory, which runs for `list`, can raise here.
        }
    }

    Reply run() throws IOException {
        return run(Object.class);
    }

    private Reply run(Class<?> type) throws IOException {
        Reply reply = send(type);
        reply.decode(Zhit.this);
        if (acceptsMembers) {
            reply.references.forEach(Reference::acceptMembers);
        }
        return reply;
    }

    Reply send(Class<?> type) throws IOException {
        encoder.accept(into != null, acceptsMembers);
        List<Long> numbers = new ArrayList<>();
        for (Long number = released.poll(); number != null; number = released.poll()) {
            numbers.add(number);
        }
        if (!numbers.isEmpty()) {
            encoder.key("release").value(numbers, 0);
        }
        var reply = new Reply(into, type);
        try {
            ask(new Request(encoder.finish(), stream, control), reply);
        } catch (IOException | RuntimeException error) {
            released.addAll(numbers); // Send them again with the next call. The server ignores handles that it has already released.
            throw error;
        }
        if (reply.isSet("exit")) {
            onExit();
        }
        if (asksForEnding) {
            if (reply.isSet("close")) {
                canCloseFail = true;
            }
            if (hasExit || reply.isSet("close") || reply.hasValue()) { // After any other error, the instance may not exist yet.
                mustAskForEnding = false;
            }
        }
        return reply;
    }
}

/** The kind of server decides how a float[] or short[] travels. */
private enum Server { UNKNOWN, NATIVE, CLASS }
