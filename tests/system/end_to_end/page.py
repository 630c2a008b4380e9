"""Calls the example in the library's server.py, which replies "TOTAL, says thread ID"."""

import sys

import zhit

with zhit.Hit(sys.argv[1]) as hit:
    for number in b"20", b"22":
        print(hit.ask(number).decode().partition(",")[0])
