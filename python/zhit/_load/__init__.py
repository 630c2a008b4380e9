"""Brings the caller's class into a server, and notes what it reads there."""
