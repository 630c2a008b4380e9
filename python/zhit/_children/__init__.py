"""Runs a pool without the zhit program, with the servers as children of the caller's process."""
