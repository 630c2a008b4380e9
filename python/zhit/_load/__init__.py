"""Loads the caller's class into a server, and records what it reads there."""
