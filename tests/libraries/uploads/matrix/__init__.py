"""Runs real web servers through everything that can go wrong while they stream a live body to or from a pool.

Each application listens on 127.0.0.1, at the port in its first argument, and serves the same routes:

    POST /METHOD   streams the request's body to this method of files.py, and responds with the result
    GET /METHOD    streams the method's pieces into the response
    GET /running   counts the other requests in progress, plus the threads or tasks that are still working for the client

The headers Address, Label, Wait and Timeout configure the Hit. An error from the method becomes status 422, and the other statuses follow
docs/callers.md. Once a response has begun, an error cuts the connection instead. Anything that an application prints fails the test.
"""

from pathlib import Path

FOLDER = Path(__file__).resolve().parent
