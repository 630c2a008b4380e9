"""Starts or joins a pool that runs by itself. This runs in the process of the pages."""
