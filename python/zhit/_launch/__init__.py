"""Starts or joins a keeper-run pool. This package runs in the caller's process."""
