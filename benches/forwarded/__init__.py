"""Bytes that zhit forwards, as HAProxy does: to unchanged servers, and from clients with TCP or TLS."""
