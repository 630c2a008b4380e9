"""Prevents a server from deleting the `SharedMemory` blocks that it has used."""

from __future__ import annotations

from collections.abc import Sized


def leave_to_owners() -> None:
    """Stops tracking shared memory in this process.

    multiprocessing's children share their parent's resource tracker. A server would start its own, which would unlink every block when the
    server exits."""
    from multiprocessing import resource_tracker

    register, unregister = resource_tracker.register, resource_tracker.unregister
    had_tracker = getattr(resource_tracker._resource_tracker, "_fd", None) is not None

    def register_others(name: Sized, rtype: str) -> None:
        if rtype != "shared_memory":
            register(name, rtype)

    def unregister_others(name: Sized, rtype: str) -> None:
        if rtype != "shared_memory":
            unregister(name, rtype)
        elif had_tracker:  # The tracker may have seen this block during import. Register first, as it complains about unknown names.
            register(name, rtype)
            unregister(name, rtype)

    resource_tracker.register, resource_tracker.unregister = register_others, unregister_others
