"""Turns values and exceptions into messages, and back. Pages and servers both run this."""
