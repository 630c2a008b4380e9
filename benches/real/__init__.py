"""Requests to popular libraries, whose objects have reference cycles and whose imports fill the heap.

Each library has its own module, so that a server imports only one of them. A module defines:

- `Document`, the class that a `zhit.Pool` serves;
- `FrozenDocument`, the same class with `gc.freeze()` in its `setup`;
- `source(size)`, which builds the argument of its constructor;
- `request(document)`, which makes the calls of one request.
"""
