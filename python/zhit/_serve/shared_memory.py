"""Keeps a server from deleting the blocks of `SharedMemory` that it has used."""

from __future__ import annotations

from collections.abc import Sized


def leave_to_owners() -> None:
    """Children of multiprocessing share the resource tracker of their parent. A server would get its own, which unlinks all blocks when
    the server ends."""
    from multiprocessing import resource_tracker

    register, unregister = resource_tracker.register, resource_tracker.unregister
    had_tracker = getattr(resource_tracker._resource_tracker, "_fd", None) is not None

    def register_others(name: Sized, rtype: str) -> None:
        if rtype != "shared_memory":
            register(name, rtype)

    def unregister_others(name: Sized, rtype: str) -> None:
        if rtype != "shared_memory":
            unregister(name, rtype)
        elif had_tracker:  # It may know this block from the import, and complains about names that it does not know.
            register(name, rtype)
            unregister(name, rtype)

    resource_tracker.register, resource_tracker.unregister = register_others, unregister_others
