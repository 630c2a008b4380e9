"""Keeps `zhit serve` running while it has users. The keeper starts without site-packages, and imports only the standard library."""
