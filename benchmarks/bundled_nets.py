"""Tests whether nets should replace the bundled ones, and prints the figures for the model card as JSON.

    python -m benchmarks.bundled_nets 'FOLDER/{game}.pth' expert-v3 RESULTS.jsonl [GAME ...]

A net plays its predecessor from the opening book, and from the empty board with the variety that people meet.
A net can learn to beat just its ancestor, so judge it with benchmarks/strangers.py too.
With more than two players, the opponents search in larger batches, so `cpu_ratio` is above 1 even for equal nets.

Finished chunks are kept in RESULTS by the digests of the players, so the command resumes, and a net gets no second try.
"""

import argparse
import json
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from zlib import crc32

import numpy as np

from benchmarks.equal_time import MeteredPlayer
from benchmarks.ladder import SMALL_BOARDS
from ringrift_core.evaluation.confidence_intervals import block_win_rate_interval
from ringrift_core.evaluation.gate.gauntlet import CHUNK_GAMES
from ringrift_core.evaluation.matches.runner import play_match
from ringrift_core.evaluation.openings import Opening, choose_openings
from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.players.factory import load_agent
from ringrift_core.players.names import NET_SIMS

SEED = 9300
SMALL_BOARD_GAMES = 400
LARGE_BOARD_GAMES = 100
EMPTY_BOARD_SHARE = 0.3  # of those games


@dataclass(frozen=True, slots=True)
class Chunk:
    """Some games of one player against copies of another."""

    name: str
    wins: list[list[int]]  # 1 or 0, by block and by the seat in which the player starts
    checksums: list[int]  # of each game's decisions
    cpu_s: list[float]  # of the player, and of its opponents
    decisions: list[int]


def play_chunk(name: str, key: ConfigKey, players: Sequence[str], openings: Sequence[Opening]) -> Chunk:
    """Play each opening in every seating."""
    rng = np.random.default_rng(crc32(name.encode()))
    one, other = (MeteredPlayer(player, key, rng, varies=not openings[0].choices) for player in players)
    games = play_match(key, [one] + [other] * (key.players - 1), openings).games
    wins = np.zeros((len(openings), key.players), int)
    for number, game in enumerate(games):
        wins[number // key.players, -game.rotation % key.players] = game.winner == 0
    return Chunk(
        name=name,
        wins=wins.tolist(),
        checksums=[crc32(str(game.decisions).encode()) for game in games],
        cpu_s=[round(one.cpu_s, 3), round(other.cpu_s, 3)],
        decisions=[one.decisions, other.decisions],
    )


def play_missing(key: ConfigKey, players: Sequence[str], openings: Sequence[Opening], log: Path) -> Iterator[Chunk]:
    """Yield the chunks of a match. Those that the log lacks are played and appended to it."""
    lines = log.read_text().splitlines() if log.exists() else []
    chunks = {fields["name"]: Chunk(**fields) for fields in map(json.loads, lines)}
    agents = " ".join(load_agent(player, key).identity.id for player in players)
    size = CHUNK_GAMES // key.players
    for first in range(0, len(openings), size):
        chunk_openings = openings[first : first + size]
        name = f"{key} {agents} {crc32(str([asdict(opening) for opening in chunk_openings]).encode())}"
        if name not in chunks:
            chunks[name] = play_chunk(name, key, players, chunk_openings)
            with log.open("a") as file:
                print(json.dumps(asdict(chunks[name]), separators=(",", ":")), file=file)
        yield chunks[name]


def measure_gain(key: ConfigKey, nets: Sequence[str], games: int, sims: int, log: Path) -> dict[str, object]:
    """Play the new net against its predecessor, from the opening book."""
    openings, _ = choose_openings(key, games, SEED)
    chunks = list(play_missing(key, [f"{net}:{sims}" for net in nets], openings, log))
    wins = np.concatenate([chunk.wins for chunk in chunks])
    blocks = np.bincount(wins.sum(axis=1), minlength=key.players + 1).tolist()
    low, high = block_win_rate_interval(blocks)
    decision_s = np.sum([chunk.cpu_s for chunk in chunks], 0) / np.sum([chunk.decisions for chunk in chunks], 0)
    return {
        "games": wins.size,
        "blocks": blocks,
        "share": round(wins.mean(), 3),
        "interval": [round(low, 3), round(high, 3)],
        "cpu_ratio": round(decision_s[0] / decision_s[1], 2),
        "is_stronger": bool(low > 1 / key.players),
    }


def measure_seats(key: ConfigKey, nets: Sequence[str], games: int, sims: int, log: Path) -> dict[str, object]:
    """Play the new net against its predecessor, from the empty board."""
    openings = [Opening(number, ()) for number in range(max(1, round(EMPTY_BOARD_SHARE * games / key.players)))]
    chunks = list(play_missing(key, [f"{net}:{sims}" for net in nets], openings, log))
    return {
        "games_per_seat": len(openings),
        "wins_by_seat": np.concatenate([chunk.wins for chunk in chunks]).sum(axis=0).tolist(),
        "distinct_games": len({checksum for chunk in chunks for checksum in chunk.checksums}),
    }


MEASURES = {"gain": measure_gain, "seats": measure_seats}


def main() -> None:
    """Print one line for each game and measure."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("new", help="an expert's name, or a path in which {game} stands for the game")
    parser.add_argument("old", help="its predecessor")
    parser.add_argument("results", type=Path)
    parser.add_argument("keys", nargs="*", metavar="GAME", type=ConfigKey.parse, default=CONFIG_KEYS)
    parser.add_argument("--only", choices=MEASURES, action="append")
    parser.add_argument("--games", type=int, help=f"default: {SMALL_BOARD_GAMES}; {LARGE_BOARD_GAMES} on large boards")
    parser.add_argument("--sims", type=int, default=NET_SIMS)
    options = parser.parse_args()
    for key in options.keys:
        nets = [net.replace("{game}", str(key)) for net in (options.new, options.old)]
        games = options.games or (SMALL_BOARD_GAMES if key.board_type in SMALL_BOARDS else LARGE_BOARD_GAMES)
        for name in options.only or MEASURES:
            figures = MEASURES[name](key, nets, games, options.sims, options.results)
            print(json.dumps({"game": str(key), "measure": name, **figures}), flush=True)


if __name__ == "__main__":
    main()
