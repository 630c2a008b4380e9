"""Turns values and exceptions into messages, and back. Both callers and servers use this package."""
