"""Rewords the reason of a `Busy` error to name the arguments of `Pool` instead of zhit's command-line flags."""

from __future__ import annotations

from zhit.client import Busy

_ARGUMENTS = {
    "within --wait": "within `wait`",
    "wait longer (--wait 1m), add slots,": "raise `wait` or `processes`,",
    "wait longer (--wait 1m)": "raise `wait`",
    "choose another pool with --pool": "choose another pool with `pool`",
}
_SUBMIT = ". To let jobs wait without a limit, use submit: await asyncio.wrap_future(pool.submit(...))"


def name_arguments(busy: Busy) -> None:
    reason = busy.reason
    for flag, argument in _ARGUMENTS.items():
        reason = reason.replace(flag, argument)
    _reword(busy, reason)


def name_submit(busy: Busy) -> None:
    """Suggests `submit` when the pool is full. `asyncio.gather` starts all its calls at once, so most of them wait for a slot."""
    if busy._cause in ("full", None) and _SUBMIT not in busy.reason:
        _reword(busy, busy.reason + _SUBMIT)


def _reword(busy: Busy, reason: str) -> None:
    busy.reason, busy.args = reason, (reason,)
