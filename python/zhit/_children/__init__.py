"""A pool without the program zhit: its servers are children of the page's process."""
