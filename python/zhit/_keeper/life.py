"""The state machine of a keeper-run pool. It reads no clock and starts no process: the keeper feeds it events and performs its actions.

An empty cell means the event is ignored. A pool that has served is never restarted; its users start a new one instead.

| state    | WANTED          | SERVES  | ALL_SERVE | RAISED       | EXITED             | UNWANTED     | DUE             |
|----------|-----------------|---------|-----------|--------------|--------------------|--------------|-----------------|
| NEW      | start: STARTING |         |           |              |                    | ENDED        | ENDED           |
| STARTING |                 | SERVING |           | fail: FAILED | RESTING, or FAILED | stop: ENDING | fail: FAILED    |
| RESTING  |                 |         |           |              |                    | ENDED        | start: STARTING |
| SERVING  |                 |         | READY     | tell         | ENDED              | stop: ENDING |                 |
| READY    |                 |         |           |              | ENDED              | stop: ENDING |                 |
| FAILED   |                 |         |           |              |                    |              | ENDING or ENDED |
| ENDING   |                 |         |           |              | ENDED              | (sets time)  | cut: CUT        |
| CUT      |                 |         |           |              | ENDED              |              | kill            |

TERMINATED is like UNWANTED, but open Hits have no time limit while the pool has users. ABANDONED becomes UNWANTED after ABANDONED_SECONDS,
unless WANTED arrives first. BLOCKED is an exception or exit that an older pool may have caused. While the pool is ENDING, TEARS_DOWN
extends the deadline, INTERRUPTED shortens it permanently, and ABORTED kills the pool immediately."""

from __future__ import annotations

from enum import Enum, auto

from zhit._keeper.times import CUT_SECONDS, END_SECONDS, GRACE_SECONDS, INTERRUPT_SECONDS, START_SECONDS

FIRST_USER_SECONDS = 10  # How long the keeper waits for the process that started it to connect.
ABANDONED_SECONDS = 15  # How long a start continues without a user, so that a web server has time to replace its process.
PAUSE_SECONDS = 1  # The pause between a failed start and the next attempt.
ATTEMPTS = 3  # The start fails once a server has died this many times without raising an exception.


class State(Enum):
    NEW = auto()
    STARTING = auto()
    RESTING = auto()  # Pausing before the next attempt, while the users keep waiting.
    SERVING = auto()  # At least one server is up.
    READY = auto()  # Every server has come up.
    FAILED = auto()  # New users wait out the pause, then start another pool.
    ENDING = auto()
    CUT = auto()
    ENDED = auto()


class Event(Enum):
    WANTED = auto()  # A user has joined.
    ABANDONED = auto()  # No users remain, but one may come back.
    UNWANTED = auto()  # No users remain.
    TERMINATED = auto()  # The keeper received SIGTERM.
    INTERRUPTED = auto()  # The last user was interrupted by Ctrl-C.
    ABORTED = auto()  # The last user asked to kill the servers immediately.
    TEARS_DOWN = auto()  # A server has begun its `teardown`.
    SERVES = auto()
    ALL_SERVE = auto()
    RAISED = auto()  # The import or `setup` raised an exception.
    BLOCKED = auto()
    EXITED = auto()  # `zhit serve` has exited.
    DUE = auto()


class Action(Enum):
    START = auto()  # Start `zhit serve`.
    ANNOUNCE = auto()  # Send the new state to the users.
    TELL = auto()  # Report the failure to the users.
    DISMISS = auto()  # Disconnect the users.
    CLOSE = auto()  # Stop accepting users.
    STOP = auto()  # Ask `zhit serve` to shut down cleanly.
    INTERRUPT = auto()  # Send SIGINT to the servers.
    CUT = auto()  # Make `zhit serve` stop immediately.
    KILL = auto()
    KILL_SERVERS = auto()


_RUNNING = (State.STARTING, State.SERVING, State.READY)


class Life:
    """One pool's state and deadlines."""

    def __init__(self, now: float) -> None:
        self.state = State.NEW
        self._due_at: float | None = now + FIRST_USER_SECONDS
        self._unwanted_at: float | None = None
        self._teardown_until = now
        self._runs = False  # Whether `zhit serve` is running.
        self._deaths = 0
        self.start_seconds: float = START_SECONDS
        self.grace_seconds: float = GRACE_SECONDS
        self.is_interrupted = False

    def next_deadline(self) -> float | None:
        return min((at for at in (self._due_at, self._unwanted_at) if at is not None), default=None)

    def on_tick(self, now: float) -> list[Action]:
        """Handles an expired deadline, if any. Calling this early or repeatedly is harmless."""
        if self._unwanted_at is not None and now >= self._unwanted_at:
            return self.on(now, Event.UNWANTED)
        return self.on(now, Event.DUE) if self._due_at is not None and now >= self._due_at else []

    def on(self, now: float, event: Event) -> list[Action]:
        state = self.state
        if event is Event.EXITED:
            self._runs = False
        if event in (Event.WANTED, Event.UNWANTED):
            self._unwanted_at = None
        if event is Event.TEARS_DOWN:  # `zhit serve` enforces the grace period itself, so allow it some extra time.
            self._teardown_until = now + self.grace_seconds + CUT_SECONDS
        if event is Event.ABANDONED and self._unwanted_at is None:
            self._unwanted_at = now + ABANDONED_SECONDS
        if (state, event) == (State.NEW, Event.WANTED) or (state, event) == (State.RESTING, Event.DUE):
            if self._runs:
                return self._go(state, now + PAUSE_SECONDS)
            self._runs = True
            return self._go(State.STARTING, now + self.start_seconds, Action.START)
        if state is State.STARTING and event in (Event.RAISED, Event.BLOCKED, Event.EXITED, Event.DUE):
            return self._on_failure(now, event)
        if (state, event) == (State.STARTING, Event.SERVES):
            return self._go(State.SERVING, None, Action.ANNOUNCE)
        if (state, event) == (State.SERVING, Event.ALL_SERVE):
            return self._go(State.READY, None, Action.ANNOUNCE)
        if (state, event) == (State.SERVING, Event.RAISED):
            return [Action.TELL]
        if state in (*_RUNNING, State.NEW, State.RESTING) and event in (Event.UNWANTED, Event.TERMINATED):
            return self._end(self._cut_at(now) if event is Event.UNWANTED else None)
        if state in (State.NEW, State.FAILED) and event is Event.DUE:
            return [*self._end(now + END_SECONDS), Action.DISMISS]
        if state in (*_RUNNING, State.ENDING, State.CUT) and event is Event.EXITED:
            return self._go(State.ENDED, None, Action.CLOSE)
        if state is State.ENDING and event is not Event.DUE:
            return self._while_ending(now, event)
        if state in (State.ENDING, State.CUT) and event is Event.DUE:
            return self._go(State.CUT, now + CUT_SECONDS, Action.CUT if state is State.ENDING else Action.KILL)
        return []

    def _while_ending(self, now: float, event: Event) -> list[Action]:
        if event is Event.ABORTED:
            # Kill `zhit serve` first, or it would report the servers as crashed.
            return self._go(State.CUT, now + CUT_SECONDS, Action.KILL, Action.KILL_SERVERS)
        if self.is_interrupted:
            return []
        if event is Event.INTERRUPTED:
            self.is_interrupted = True
            return self._go(State.ENDING, now + INTERRUPT_SECONDS, Action.INTERRUPT)
        if event is Event.UNWANTED and self._due_at is None:
            self._due_at = self._cut_at(now)
        elif event is Event.TEARS_DOWN and self._due_at is not None:
            self._due_at = max(self._due_at, self._teardown_until)
        return []

    def _cut_at(self, now: float) -> float:
        return max(now + END_SECONDS, self._teardown_until)

    def _on_failure(self, now: float, event: Event) -> list[Action]:
        self._deaths += event is Event.EXITED
        if event is Event.BLOCKED or (event is Event.EXITED and self._deaths < ATTEMPTS):
            return self._go(State.RESTING, now + PAUSE_SECONDS * (event is Event.BLOCKED), Action.STOP)
        return self._go(State.FAILED, now + PAUSE_SECONDS, Action.TELL, Action.DISMISS, Action.STOP)

    def _end(self, cut_at: float | None) -> list[Action]:
        return self._go(State.ENDING, cut_at, Action.CLOSE, Action.STOP) if self._runs else self._go(State.ENDED, None, Action.CLOSE)

    def _go(self, state: State, due_at: float | None, *actions: Action) -> list[Action]:
        self.state, self._due_at = state, due_at
        return list(actions)
