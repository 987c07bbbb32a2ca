"""Runs the game kernel and the evaluators for slots: what all devices share, and the runner for CPU threads."""

from abc import ABC, abstractmethod
from concurrent.futures import Future, ThreadPoolExecutor
from time import sleep
from typing import Any, ClassVar

import numpy as np

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.game.batch import IntArray, RaggedIds
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules import jit
from ringrift_core.search.allocation import as_kernel_args
from ringrift_core.search.evaluator import NOT_FINITE, Evaluator, Positions, check_evaluation
from ringrift_core.search.kernels.tree_arrays import UNLIMITED
from ringrift_core.selfplay.shard_arrays import counts_to_offsets
from ringrift_core.selfplay.slots.games import SlotGames
from ringrift_core.selfplay.slots.kernels import game_arrays as ga
from ringrift_core.selfplay.slots.kernels.host_batches import pack_legal_ids, unpack_logits
from ringrift_core.selfplay.slots.memory import MainMemory
from ringrift_core.selfplay.slots.settings import SelfplaySettings

POLL_S = 0.0002


class SlotRunner(ABC):
    """Advances and evaluates slots. Kernels may continue in the background, so no batch waits for its slowest game."""

    DEVICE: ClassVar[str]  # where the searches run

    def __init__(self, games: SlotGames, returned_share: float) -> None:
        """`returned_share` is the share of the games in play that `poll` waits for."""
        self.games = games
        self.status = np.full(len(games.arrays.status), ga.EMPTY, np.int32)  # as far as `poll` has seen it
        self._returned_share = returned_share

    def find(self, status: int) -> IntArray:
        """The slots that have a status."""
        return np.flatnonzero(self.status == status)

    def advance(self) -> None:
        """Let the kernel play the slots that are READY."""
        slots = self.find(ga.READY)
        if len(slots) and self._launch(slots):
            self.status[slots] = ga.RUNNING

    def poll(self, share: float | None = None) -> None:
        """Update `status`, until a share of the games in play is not RUNNING."""
        running = self.find(ga.RUNNING)
        running_max = (1 - (share or self._returned_share)) * np.count_nonzero(self.status != ga.EMPTY)
        while len(running):
            self.status[running] = self.games.memory.read(self.games.arrays.status, slice(None))[running]
            running = self.find(ga.RUNNING)
            if len(running) <= running_max:
                return
            self._pause()

    def wait(self) -> None:
        """Wait until nothing runs in the background."""
        self.poll(share=1.0)

    def recover_from_overflow(self, _evaluator: Evaluator) -> None:
        """Make an evaluator return finite numbers, or raise InvalidArgumentError."""
        raise InvalidArgumentError(NOT_FINITE)

    def _pause(self) -> None:
        sleep(POLL_S)

    @abstractmethod
    def evaluate(self, evaluator: Evaluator, slots: IntArray) -> IntArray:
        """Evaluate the leaves of all these slots, or of as many as fill a batch. Return those slots."""

    @abstractmethod
    def _launch(self, slots: IntArray) -> bool:
        """Mark slots as RUNNING in `GameSlots.status`, and start their kernel. Return False if that must wait."""


class ThreadRunner(SlotRunner):
    """Searches on CPU threads, which share the batches of the evaluators.

    One thread plays and evaluates in turn, so its games are reproducible. Several search one half of the games while
    the other half is evaluated.
    """

    DEVICE = "cores"

    def __init__(self, key: ConfigKey, settings: SelfplaySettings, slots: int, threads: int) -> None:
        super().__init__(SlotGames(MainMemory(), key, settings, slots, threads, UNLIMITED), returned_share=0.5)
        # A workspace must never be used by two calls at once, so each has its own thread.
        self._threads = [ThreadPoolExecutor(1, "search") for _ in range(threads)] if threads > 1 else []
        self._calls: list[Future[None]] = []
        self._bound_arrays: object = None
        self._arguments: tuple[Any, ...] = ()

    def evaluate(self, evaluator: Evaluator, slots: IntArray) -> IntArray:
        """Evaluate the leaves of these slots."""
        games = self.games
        arrays = games.arrays
        kernel_arrays = self._bind_arguments()[1]
        offsets = counts_to_offsets(arrays.legal_counts[slots])
        legal = RaggedIds(np.empty(offsets[-1], np.uint16), offsets)
        batch = jit.as_kernel_arg(slots), jit.as_kernel_arg(offsets)
        pack_legal_ids(*batch, kernel_arrays.legal, jit.as_kernel_arg(legal.ids))

        leaves = arrays.leaves[slots]
        positions = Positions(games.board, games.players, games.searches.states, leaves, legal, len(self._threads) or 1)
        evaluation = evaluator.evaluate(positions)
        check_evaluation(evaluation, legal, games.players)
        logits = np.require(evaluation.logits, np.float32, ["C", "W"])
        unpack_logits(*batch, jit.as_kernel_arg(logits), kernel_arrays.logits)
        arrays.values[slots] = 0
        arrays.values[slots, : games.players] = evaluation.values
        return slots

    def _launch(self, slots: IntArray) -> bool:
        self.games.arrays.status[slots] = ga.RUNNING
        if not self._threads:
            self._play(slots)
        for workspace, thread in enumerate(self._threads):
            self._calls.append(thread.submit(self._play, slots[slots % len(self._threads) == workspace]))
        self._check_calls()
        return True

    def _play(self, slots: IntArray) -> None:
        self.games.searches.entry(0, len(slots), as_kernel_args(slots), *self._bind_arguments())

    def _bind_arguments(self) -> tuple[Any, ...]:
        """The kernel's arguments, which change when the records grow."""
        games = self.games
        if self._bound_arrays is not games.arrays:
            self._arguments = tuple(map(as_kernel_args, (games.geometry, games.arrays, *games.searches.arguments)))
            self._bound_arrays = games.arrays
        return self._arguments

    def _pause(self) -> None:
        self._check_calls()
        super()._pause()

    def _check_calls(self) -> None:
        """Raise the error of a call that has failed, whose slots would stay RUNNING for ever."""
        for call in [call for call in self._calls if call.done()]:
            self._calls.remove(call)
            call.result()
