"""`zhit.Pool`, and other ways to call a Python class that is not safe for threads."""

PROCESSES = 2  # Of each pool.
THREADS = 2 * PROCESSES  # They play the pages with pdfium.
CALLS = 3  # Of each page.
