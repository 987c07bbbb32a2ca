"""`ringrift shards stats`: describes the games in shards, from their stored results and without replaying them."""

import json
import sys
from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import numpy as np

from ringrift_core.errors import StorageError
from ringrift_core.game.state_vector import END_REASONS
from ringrift_core.selfplay.shard_files import list_shard_paths
from ringrift_core.selfplay.shard_io import Shard, read_shard

OPENING_CHOICES = 4  # usually two turns, each a placement and a move
PERCENTILES = {"min": 0, "p10": 10, "median": 50, "p90": 90, "max": 100}


@dataclass(slots=True)
class GameCounts:
    """What the shards of one game hold."""

    ids: set[str] = field(default_factory=set)
    plies: list[int] = field(default_factory=list)
    winners: Counter[int] = field(default_factory=Counter)  # by the seat in which the winner began
    endings: Counter[str] = field(default_factory=Counter)
    openings: Counter[bytes] = field(default_factory=Counter)
    seats: int = 0

    def add_shard(self, shard: Shard) -> None:
        """Count the games of a shard, except those that an earlier one had too."""
        columns = shard.columns
        self.seats = columns.ranks.shape[1]
        choices = np.split(columns.choices, np.cumsum(columns.counts[:-1], dtype=np.int64))
        for number, game_id in enumerate(shard.game_ids()):
            if game_id in self.ids:
                continue
            self.ids.add(game_id)
            self.plies.append(int(columns.plies[number]))
            self.winners[int(columns.winners[number])] += 1
            self.endings[END_REASONS[columns.reasons[number]]] += 1
            self.openings[choices[number][:OPENING_CHOICES].tobytes()] += 1

    def to_report(self) -> dict[str, Any]:
        """The figures, as `--json` prints them."""
        return {
            "games": len(self.ids),
            "plies": {name: round(np.percentile(self.plies, rank)) for name, rank in PERCENTILES.items()},
            "wins_by_seat": [self.winners[seat] for seat in range(1, self.seats + 1)],
            "endings": dict(self.endings.most_common()),
            "distinct_openings": len(self.openings),
            "most_common_opening_games": max(self.openings.values()),
        }


def describe_shards(folders: Sequence[Path], *, as_json: bool) -> str:
    """Report on each game that the folders have shards of. Raises StorageError if there are none."""
    counts: defaultdict[str, GameCounts] = defaultdict(GameCounts)
    for path in {path.name: path for folder in folders for path in list_shard_paths(folder)}.values():
        try:
            shard = read_shard(path)
        except StorageError as error:  # a running node may just have merged it into another one
            print(f"warning: skipped {error}", file=sys.stderr)
        else:
            counts[str(shard.manifest.header.config_key)].add_shard(shard)
    if not counts:
        raise StorageError(f"no shard in {', '.join(map(str, folders))}")

    reports = {game: counts[game].to_report() for game in sorted(counts)}
    return json.dumps(reports) if as_json else "\n\n".join(_format_report(*entry) for entry in reports.items())


def _format_report(game: str, report: dict[str, Any]) -> str:
    games = report["games"]
    plies = report["plies"]
    seats = (f"seat {seat} {wins / games:.0%}" for seat, wins in enumerate(report["wins_by_seat"], 1))
    endings = (f"{reason} {count / games:.0%}" for reason, count in report["endings"].items())
    lines = [
        f"{game}, distinct games: {games:,}",
        f"plies     median {plies['median']}; 80% between {plies['p10']} and {plies['p90']}; "
        f"shortest {plies['min']}, longest {plies['max']}",
        f"wins      {', '.join(seats)}",
        f"endings   {', '.join(endings)}",
        f"openings  {report['distinct_openings']:,} distinct in the first {OPENING_CHOICES} choices; "
        f"the most common one begins {report['most_common_opening_games'] / games:.1%} of the games",
    ]
    return "\n".join(lines)
