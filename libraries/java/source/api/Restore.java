/**
 * Returns a handle that an earlier web request of this session has saved. It sends nothing.
 *
 * @param text the result of {@link Handle#save}
 * @return the handle. Closing it releases the object
 * @throws IllegalArgumentException if the text is not a saved handle, or this Hit is not its session
 */
public Handle restore(String text) {
    Matcher parts = SAVED_HANDLE.matcher(Objects.requireNonNull(text, "text"));
    if (!parts.matches()) { // The message omits the text, which may be the session's key.
        throw new IllegalArgumentException("cannot restore the handle: the text is malformed; pass the result of its save");
    } else if (sessionKey() == null || !parts.group(1).equals(sessionHash())) {
        throw new IllegalArgumentException("cannot restore the handle: it belongs to another Hit; resume its session with the option hit");
    }
    hasRestored = true;
    return new Handle(new Reference(Long.parseLong(parts.group(2)), parts.group(3)));
}

/** Returns null outside a session. */
private String sessionKey() {
    return resumedKey != null ? resumedKey : key;
}

/** Identifies the session without granting access to it. */
private String sessionHash() {
    try {
        var digest = ByteBuffer.wrap(MessageDigest.getInstance("SHA-256").digest(sessionKey().getBytes(StandardCharsets.UTF_8)));
        return String.format("%016x%016x", digest.getLong(), digest.getLong());
    } catch (GeneralSecurityException error) {
        throw new IllegalStateException("cannot hash the session's key: this Java has no SHA-256", error);
    }
}
