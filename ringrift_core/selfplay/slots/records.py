"""GameRecords: the records of many games as columns, which can also be read one game at a time."""

from collections.abc import Iterator
from dataclasses import dataclass

import numpy as np

from ringrift_core.game.state_vector import END_REASONS
from ringrift_core.selfplay.played_game import GameEnding, PlayedGame
from ringrift_core.selfplay.shard_arrays import IntArray, SearchResults, ShardColumns, counts_to_offsets


@dataclass(frozen=True, slots=True)
class GameRecords:
    """Games as a shard stores them. The endings of unfinished games are placeholders."""

    columns: ShardColumns
    takeovers: IntArray  # `PlayedGame.takeover` of each game
    results: SearchResults  # before rounding

    def __len__(self) -> int:
        return len(self.takeovers)

    def __iter__(self) -> Iterator[PlayedGame]:
        columns = self.columns
        results = self.results
        choice_offsets = counts_to_offsets(columns.counts)
        sample_offsets = columns.sample_offsets()
        targets = np.split(results.targets, counts_to_offsets(results.policy_counts)[1:-1])
        for i in range(len(self)):
            choices = slice(choice_offsets[i], choice_offsets[i + 1])
            samples = slice(sample_offsets[i], sample_offsets[i + 1])
            ending = GameEnding(
                hash=int(columns.hashes[i]),
                winner=int(columns.winners[i]),
                ranks=tuple(columns.ranks[i].tolist()),
                reason=END_REASONS[columns.reasons[i]],
                plies=int(columns.plies[i]),
            )
            yield PlayedGame(
                choices=columns.choices[choices],
                flags=columns.flags[choices],
                targets=targets[samples],
                root_values=results.root_values[samples],
                surprise=results.surprise[samples],
                players=tuple(columns.players[i].tolist()),
                seed=int(columns.seeds[i]),
                number=int(columns.numbers[i]),
                ending=ending,
                takeover=int(self.takeovers[i]),
            )
