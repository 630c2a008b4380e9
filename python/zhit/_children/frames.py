"""Frame types in addition to those in docs/sockets.md, needed because a single socket carries all of a server's Hits."""

BEGIN, END, QUIT = b"n", b"z", b"q"  # Sent to the server. BEGIN carries the Hit's timeout, a space and its label.
CUT = b"x"  # Sent to the server instead of the E frame when a stream is incomplete.
READY, RETIRED = b"y", b"r"  # Answers to the plan, BEGIN and END. If the start fails, the plan's reply carries the exception instead.
OWN_SIGINT = b"u"  # Replaces READY as the answer to the plan if `setup` has left SIGINT ignored, or with its own handler.
