"""Base class of every consensus: holds the replicated state and its version, and notifies listeners and waiters.

A subclass decides the order of the commands (local_consensus.py; over Raft in p2p) and applies them through this class.
Only for the event loop's thread.
"""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Protocol

from ringrift_core.errors import PreconditionError

type Listener[S, R] = Callable[[S, S, R], None]
type RecordListener = Callable[[int, bytes], None]
type SnapshotListener[S] = Callable[[int, S, S], None]
LISTENERS_MAX = 16  # limit for each kind of listener, since they run on the event loop after every record


class StateMachineProtocol[S, R](Protocol):
    """The state machine that gives records their meaning. States are immutable, so any thread may read them."""

    def initial(self) -> S:
        """The state before the first record."""

    def apply(self, state: S, command: bytes) -> tuple[S, R]:
        """Return the next state and the result; never raises, whatever the bytes are."""

    def dump(self, state: S) -> bytes:
        """Encode a state as a snapshot."""

    def load(self, content: bytes) -> S:
        """Decode a snapshot; StorageError when it is invalid."""


class ConsensusBase[S, R]:
    """The latest state of a state machine, its version and its listeners."""

    def __init__(self, machine: StateMachineProtocol[S, R]) -> None:
        self._machine = machine
        self._state = machine.initial()
        self._version = 0
        self._listeners: list[Listener[S, R]] = []
        self._record_listeners: list[RecordListener] = []
        self._snapshot_listeners: list[SnapshotListener[S]] = []
        self._version_changed = asyncio.Event()  # set, and replaced, whenever the version has gone up

    @property
    def state(self) -> S:
        """The latest state that was applied."""
        return self._state

    @property
    def version(self) -> int:
        """The number of the last record that was applied."""
        return self._version

    def on_applied(self, listener: Listener[S, R]) -> None:
        """Call `listener` with the states before and after, and the result, for each record applied from now on.

        Listeners are called in the order in which they were added and must not raise. Records that are read back at the
        start are passed to `read_back` only.
        """
        _add_listener(self._listeners, listener)

    def on_record(self, listener: RecordListener) -> None:
        """Call `listener` with the version and the bytes of each record that is applied from now on, read back or not.

        An installed snapshot leaves a gap in the versions without a call. The listener must not raise.
        """
        _add_listener(self._record_listeners, listener)

    def on_snapshot(self, listener: SnapshotListener[S]) -> None:
        """Call `listener` with the old version, the old state and the new state when a snapshot replaces the state.

        No listener is called for the records in between. The listener must not raise.
        """
        _add_listener(self._snapshot_listeners, listener)

    async def changed(self, version: int, timeout_s: float) -> int:
        """Wait up to `timeout_s` until the version exceeds the given one; return the version in any case."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while self._version <= version:
                    await self._version_changed.wait()
        return self._version

    def _set_initial_state(self, state: S, version: int) -> None:
        """Set the state at the start, without calling listeners."""
        self._state = state
        self._version = version

    def _replace_state(self, state: S, version: int) -> None:
        version_before = self._version
        before = self._state
        self._set_initial_state(state, version)
        for listener in self._snapshot_listeners:
            listener(version_before, before, state)

    def _apply(self, command: bytes, listeners: Sequence[Listener[S, R]] | None = None) -> R:
        """Apply the next record, call the listeners, or `listeners` in their place, and return the result."""
        before = self._state
        self._state, result = self._machine.apply(before, command)
        self._version += 1
        for record_listener in self._record_listeners:
            record_listener(self._version, command)
        for listener in self._listeners if listeners is None else listeners:
            listener(before, self._state, result)
        return result

    def _wake_waiters(self) -> None:
        """Wake the waiters in `changed`, which then check the version again."""
        self._version_changed.set()
        self._version_changed = asyncio.Event()


def _add_listener[T](listeners: list[T], listener: T) -> None:
    if len(listeners) >= LISTENERS_MAX:
        raise PreconditionError(f"at most {LISTENERS_MAX} listeners are allowed")
    listeners.append(listener)
