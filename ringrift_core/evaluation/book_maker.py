"""Makes the opening books: plays random choices and keeps balanced positions that differ under every symmetry.

    python -m ringrift_core.evaluation.book_maker FOLDER [KEY ...]

writes the files of all versions and prints their digests for openings.py. The same seed makes the same book.
Version 2 leaves out positions that the turn solver proves to be decided.
"""

import hashlib
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

import numpy as np
import numpy.typing as npt

from ringrift_core.evaluation.openings import NEWEST_BOOK, Opening, book_stem, play_random_choice
from ringrift_core.game import GameBatch
from ringrift_core.game.batch import IntArray
from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.game.rules import array_layout
from ringrift_core.players.baselines import to_evaluator_input
from ringrift_core.players.heuristic_scoring import HeuristicEvaluator
from ringrift_core.search.kernels.bitboard import CELLS
from ringrift_core.search.win_finder import can_win_this_turn
from ringrift_core.storage import make_folder, write_atomic

OPENINGS = 1024  # openings per book; more than the blocks of a gate's longest match
SEED = 1
CHOICES_MIN = 4
CHOICES_MAX = 8
IMBALANCE_MAX = 0.3  # see `win_chance_imbalance`
SOLVER_EFFORT = 4096
LARGE_SOLVER_EFFORT = 256  # large boards have no bitboards, so the solver is slow there
BATCH_GAMES = 512  # random games tried at a time


def make_openings(key: ConfigKey, count: int, seed: int = SEED, version: int = NEWEST_BOOK) -> Iterator[Opening]:
    """Generate the first `count` openings of the book for a seed."""
    rng = np.random.default_rng([seed, *str(key).encode()])
    seen_hashes: set[int] = set()
    while len(seen_hashes) < count:
        batch, choices = play_random_openings(key, rng)
        rows = np.flatnonzero(is_usable_opening(batch))
        for row, position_hash in zip(rows.tolist(), canonical_hashes(batch, rows), strict=True):
            if position_hash in seen_hashes or len(seen_hashes) >= count:
                continue
            if version == 1 or not has_forced_win_or_loss(batch.copy([row])):
                yield Opening(len(seen_hashes), choices[row])
                seen_hashes.add(position_hash)


def play_random_openings(key: ConfigKey, rng: np.random.Generator) -> tuple[GameBatch, list[tuple[int, ...]]]:
    """Start games with a few random choices and play the forced decisions. Return the games and the choices."""
    batch = GameBatch.start(key, BATCH_GAMES)
    lengths = rng.integers(CHOICES_MIN, CHOICES_MAX + 1, BATCH_GAMES)
    choices: list[list[int]] = [[] for _ in range(BATCH_GAMES)]
    for i in range(CHOICES_MAX):
        draws = rng.random(BATCH_GAMES)
        batch.advance()
        rows = np.flatnonzero(~batch.over & (lengths > i))
        for row, choice in zip(rows, play_random_choice(batch, rows, draws[rows]), strict=True):
            choices[row].append(int(choice))
    batch.advance()
    return batch, [tuple(ids) for ids in choices]


def is_usable_opening(batch: GameBatch) -> npt.NDArray[np.bool_]:
    """Which games are suitable openings: not over, no swap on offer, and balanced, [batch]."""
    is_usable: npt.NDArray[np.bool_] = ~batch.over & (batch.states[:, array_layout.SWAP_OPEN] == 0)
    rows = np.flatnonzero(is_usable)
    is_usable[rows] = win_chance_imbalance(batch, rows) <= IMBALANCE_MAX
    return is_usable


def has_forced_win_or_loss(game: GameBatch) -> bool:
    """Whether the mover of a single game can win in this turn, or cannot keep the next player from doing so."""
    return _can_win_this_turn(game) or all(
        end.over[0] or _can_win_this_turn(end) for end in _end_of_turn_positions(game)
    )


def _can_win_this_turn(game: GameBatch) -> bool:
    effort = SOLVER_EFFORT if game.board.cell_count <= CELLS else LARGE_SOLVER_EFFORT
    return bool(can_win_this_turn(game.board, game.variant.players, game.states, effort)[0])


def _end_of_turn_positions(game: GameBatch) -> Iterator[GameBatch]:
    """The position after each way to finish the current turn of a single game."""
    for decision in game.legal().ids.tolist():
        child = game.copy([0])
        child.apply([decision])
        child.advance()
        if child.over[0] or child.states[0, array_layout.TURN] != game.states[0, array_layout.TURN]:
            yield child
        else:
            yield from _end_of_turn_positions(child)


def win_chance_imbalance(batch: GameBatch, rows: IntArray) -> npt.NDArray[np.float64]:
    """Largest relative deviation of a seat's win probability from 1 / players, by the heuristic, [k]."""
    values = HeuristicEvaluator().evaluate(to_evaluator_input(batch, rows)).values.astype(np.float64)
    imbalance: npt.NDArray[np.float64] = np.abs(values * batch.variant.players - 1).max(axis=1)
    return imbalance


def canonical_hashes(batch: GameBatch, rows: IntArray) -> list[int]:
    """Return a hash for each of these games that is the same for all symmetric images of its position."""
    images = [batch.mapped(np.full(len(rows), i), rows).hashes() for i in range(len(batch.board.symmetries))]
    smallest: list[int] = np.min(images, axis=0).tolist()
    return smallest


def format_book(key: ConfigKey, version: int, openings: Sequence[Opening]) -> str:
    """The text of a book's file."""
    name = f"ringrift.openings/1 {key} v{version}"
    header = f"# {name} seed {SEED}: the choices of an opening a line, forced ones left out"
    lines = [" ".join(map(str, opening.choices)) for opening in openings]
    return "\n".join([header, *lines]) + "\n"


def main(folder: str, *keys: str) -> None:
    """Write books and print their digests."""
    make_folder(Path(folder))
    for key in map(ConfigKey.parse, keys or map(str, CONFIG_KEYS)):
        previous: list[Opening] = []
        for version in range(1, NEWEST_BOOK + 1):
            openings = list(make_openings(key, OPENINGS, version=version))
            if openings != previous:
                stem = book_stem(str(key), version)
                content = format_book(key, version, openings).encode("ascii")
                write_atomic(Path(folder) / f"{stem}.txt", content)
                sys.stdout.write(f'    "{stem}": "{hashlib.sha256(content).hexdigest()}",\n')
            previous = openings


if __name__ == "__main__":
    main(*sys.argv[1:])
