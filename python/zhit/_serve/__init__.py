"""Runs one Hit's requests on an instance, either in a server or, with `in_process`, in the caller."""
