"""Runs the requests of one page on an instance: in a server, or with `in_process` in the page."""
