"""A server in C: on a plain socket, behind HAProxy, and behind `zhit serve`."""
