"""Spectator: passes the games of one slot to a GameRecorder, with what each search has found."""

import numpy as np

from ringrift_core.game.state_vector import END_REASONS
from ringrift_core.records.recorder import GameRecorder
from ringrift_core.search.batched_search import summarize_decisions
from ringrift_core.selfplay.kernels import replay
from ringrift_core.selfplay.slots.games import SlotGames
from ringrift_core.selfplay.slots.kernels import game_arrays as ga
from ringrift_core.selfplay.slots.memory import Array

SLOT = 0  # the lowest slots get games first, so this one always has one


class Spectator:
    """Watches SLOT, whose game then stops with the status DECIDED after each search."""

    def __init__(self, games: SlotGames, recorder: GameRecorder) -> None:
        games.set_setting(ga.WATCHED_SLOT, SLOT)
        self._games = games
        self._recorder = recorder
        self._choices: list[int] | None = None  # shared with the recorder; None until a recording begins

    def begin_again(self) -> None:
        """Continue in a new recording, because other players have taken over."""
        self._choices = None

    def record_decision(self) -> None:
        """Record the search that has just ended."""
        games = self._games
        header = games.memory.read(games.arrays.header, SLOT)
        self._update_choices(header, header[ga.CHOICE_COUNT] - 1)
        root = SLOT, slice(header[ga.ROOT_COUNT])
        arrays = games.searches.root_ids, games.searches.root_priors, games.arrays.visits
        ids, prior, visits = (games.memory.read(array, root) for array in arrays)
        values = games.memory.read(games.arrays.values, (SLOT, slice(games.players)))
        self._recorder.record_search(summarize_decisions(ids, prior, visits, values))

    def record_ending(self) -> None:
        """Save the game, which has ended."""
        header = self._games.memory.read(self._games.arrays.header, SLOT)
        self._update_choices(header, header[ga.CHOICE_COUNT])
        winner, reason, plies = header[ga.ENDING + np.array([replay.WINNER, replay.REASON, replay.PLIES])].tolist()
        self._recorder.finish_game(winner=winner, reason=END_REASONS[reason], plies=plies)
        self._choices = None

    def _update_choices(self, header: Array, count: int) -> None:
        choices = self._games.memory.read(self._games.arrays.choices, (SLOT, slice(count))).tolist()
        if self._choices is None:
            self._choices = choices
            self._recorder.begin(header[ga.PLAYERS : ga.PLAYERS + self._games.players].tolist(), choices)
        self._choices[:] = choices
