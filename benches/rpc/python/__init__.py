"""The clients in Python. The argument of each is the address of its server."""
