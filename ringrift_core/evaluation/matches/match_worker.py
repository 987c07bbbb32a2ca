"""A worker of `ringrift match`: plays the chunks in the spec file that it is given, and prints each as a JSON line.

Each chunk gets new players, seeded by its first block, so its games do not depend on the process that plays it.
"""

import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

import numpy as np
from pydantic import BaseModel

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.evaluation.matches.runner import MatchGameRecord, play_match
from ringrift_core.evaluation.openings import Opening
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.baselines import Player
from ringrift_core.players.factory import build_player
from ringrift_core.players.search_player import SearchPlayer

PLAYER_SEED_SALT = 1  # added to the seed of the players, so that it differs from the seed of the openings


class MatchSpec(BaseModel):
    """The players of a match, and the chunks that one process plays."""

    game: str
    agents: list[str]  # one per seat
    varies: list[bool]  # by agent
    seed: int
    chunks: Sequence[tuple[int, tuple[Opening, ...]]] = ()  # the number of the first block, and the openings


class ChunkReport(BaseModel):
    """The games of a finished chunk."""

    first_block: int
    games: tuple[MatchGameRecord, ...]


def build_players(spec: MatchSpec, first_block: int) -> list[Player]:
    """Create the players of a chunk. Raises InvalidArgumentError or StorageError if that fails."""
    seeds = np.random.SeedSequence([spec.seed, PLAYER_SEED_SALT, first_block]).spawn(len(spec.agents))
    players = []
    for name, varies, seed in zip(spec.agents, spec.varies, seeds, strict=True):
        player = build_player(name, ConfigKey.parse(spec.game), np.random.default_rng(seed))
        if varies:
            if not isinstance(player, SearchPlayer):
                raise InvalidArgumentError(f"{name} has no search, so it cannot have variety; use one like expert:64")
            player.enable_variety()
        players.append(player)
    return players


def play_chunks(spec: MatchSpec) -> Iterator[ChunkReport]:
    """Play the chunks of a spec, one after another."""
    for first_block, openings in spec.chunks:
        result = play_match(spec.game, build_players(spec, first_block), openings)
        yield ChunkReport(first_block=first_block, games=result.games)


if __name__ == "__main__":
    for report in play_chunks(MatchSpec.model_validate_json(Path(sys.argv[1]).read_bytes())):
        print(report.model_dump_json(), flush=True)  # noqa: T201 - the parent reads it
