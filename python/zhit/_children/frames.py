"""One socket carries all pages of a server. So these frames add to the frames of docs/sockets.md."""

BEGIN, END, QUIT = b"n", b"z", b"q"  # To the server. BEGIN has the label of the page.
CUT = b"x"  # To the server, in place of the frame E of a stream that is not whole.
READY, RETIRED = b"y", b"r"  # The answers to the plan, to BEGIN and to END. After a failed start, the plan gets a reply with the exception.
