/** The number of a handle or a generator in the server. */
private final class Reference {
    private final long number;
    private final String kind;
    private final AtomicBoolean isReleased = new AtomicBoolean();
    private volatile boolean acceptsMembers; // A generator's items have the form that its call asked for.

    Reference(long number, String kind) {
        this.number = number;
        this.kind = kind;
        hasNativeObjects |= kind.startsWith("native:");
    }

    Call begin(String action) {
        return new Call(action, numberFor(Zhit.this)).acceptMembers(acceptsMembers && action.equals("next"));
    }

    void acceptMembers() {
        acceptsMembers = true;
    }

    long numberFor(Object user) {
        if (user != Zhit.this && !(user instanceof Zhit && sessionKey() != null && sessionKey().equals(((Zhit) user).sessionKey()))) {
            throw new IllegalArgumentException(this + " belongs to another Hit");
        }
        if (isReleased.get()) {
            throw new IllegalStateException("cannot use " + this + ": it is closed");
        }
        return number;
    }

    String save() {
        if (sessionKey() == null) {
            throw new IllegalStateException("cannot save " + this + ": its Hit is not a session; set the option ttl");
        }
        return sessionHash() + "." + numberFor(Zhit.this) + "." + kind;
    }

    void release() {
        if (!isReleased.getAndSet(true)) {
            released.add(number);
        }
    }

    @Override
    public String toString() {
        return kind + " #" + number;
    }
}
