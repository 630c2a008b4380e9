"""Pools with more pages than slots: `zhit serve` beside HAProxy, and `zhit.Pool` beside pebble."""
