"""Plays conversations with the driver of a client or server."""
