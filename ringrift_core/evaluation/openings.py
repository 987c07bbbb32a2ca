"""Reads opening books and plays their openings, with which the games of a match begin (docs/design/evaluation.md).

A book is a text file of this package, made by book_maker.py, with one opening per line; its SHA-256 is checked when it
is read. An opening lists the choices that are played before the players take over; forced decisions between them are
played but not listed.
"""

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache
from importlib import resources

import numpy as np
import numpy.typing as npt

from ringrift_core.errors import InvalidArgumentError, StorageError
from ringrift_core.evaluation.matches.match_file import OpeningBookRef
from ringrift_core.game import GameBatch
from ringrift_core.game.batch import IntArray
from ringrift_core.game.config_key import ConfigKey

NEWEST_BOOK = 2
# The book version that gauntlets and canaries use with each search version. Stored matches depend on it.
BOOK_BY_SEARCH = {1: 1, 2: 2}
FOLDER = "books"
# SHA-256 by file stem. A changed book needs a new version, because stored matches refer to openings by number.
# A game has no file for a version that leaves its openings unchanged.
DIGESTS = {
    "square8_2p": "a94a1fdb2dfc71bd393710619410f78803ff3707ed6790bf27ab3afd68b3b16c",
    "square8_3p": "fa5756df5bf673abdf3cbde71fde7b526cddbe4030502e9a0c674bb2fd59c183",
    "square8_4p": "9eb934b44d7785e5cf3af7b64b510fa99fac2365523c32272d5bd3f1c9ca162a",
    "square19_2p": "c8c15414c4d49816c4a57d5864f905d8dab46eccbdbce36849c0ab606019834a",
    "square19_3p": "540633436e55d26129a7a2fdab5f56b6533ddd3fab0d19d80364fc35a2a46c59",
    "square19_4p": "0810a23e3687e6462cac8a00997a8cbf3b9720dc255cbe1b852a5f5c55797786",
    "hex8_2p": "5a00523ce31f2d8ceaab5b1da49a1201e64fa85ab5536177bc96542b223fa3fd",
    "hex8_3p": "9197300513a8751ca9efba8065599584819620286b2247ac928e4f2d7bcb2111",
    "hex8_4p": "1faf8a7891be105f245291475cfcdf9ec4c29f1d4a4e4089e0c2eff6f6e4f22e",
    "hexagonal_2p": "8e24ac73321ea72ee0358c5089fe40b351140307cf51126a11de43628c266909",
    "hexagonal_3p": "462ecec6109608de03d2e6e3c2942b2c8bc4d6bcd92f97a10e1a8c074456b55e",
    "hexagonal_4p": "7b8a6f1c604ea9f86adccacfbe938bedd7e93e32f1824ae696ae0ec3a7d7ecc5",
    "square8_2p-v2": "3fcd3583984ba622b512ac6ca95a84c49de0916fa317eae3f1510e027eb5f9f0",
    "square8_3p-v2": "4bfa2ee968b3e941a421f1c612204347b4bec891bdfba12561cb8148e7e07d3e",
    "hex8_2p-v2": "9a472c3fc70eec1e73b2bcca8b3d64b60586722bbce7d2461f3b909891a87fc6",
    "hex8_4p-v2": "59db393acb0050f060a247dff110c348b64d000818f14d1429dd4796d283f56e",
    "square8_4p-v2": "ade6b266c7059feea4b90924bd0dd8c1560f52b93b0382dd7d6382c2f64c4c9d",
    "square19_2p-v2": "af60374103deaf10228604b52c6e8f173adcbcd16990d542546dc2267d1d52ba",
    "square19_3p-v2": "05516bcccb675519e81a3bd0fdb9756936fc34a0a44cee3f15434ca8cb7e179c",
    "square19_4p-v2": "c8e07bfcec4acd1cade3e4580bbde2c0ec1c6b84f1c34d6f7ab25238d787b10e",
}
RANDOM_CHOICES = 4  # length of a random opening: two turns, each a placement and a move
GAMES_AT_ONCE = 1024  # bounds the memory of random openings


@dataclass(frozen=True, slots=True)
class Opening:
    """The first choices of a game, and the number by which stored matches refer to them."""

    number: int  # index in the book; without a book, the number of the block
    choices: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class OpeningBook:
    """The openings of one configuration."""

    key: ConfigKey
    record: OpeningBookRef  # name and digest, as stored matches have them
    openings: tuple[Opening, ...]

    @staticmethod
    def of(key: str | ConfigKey, version: int = NEWEST_BOOK) -> "OpeningBook":
        """Read a configuration's latest book up to a version. Raises StorageError if its file is missing or damaged."""
        game = str(ConfigKey.parse(str(key)))
        if not 1 <= version <= NEWEST_BOOK:
            raise InvalidArgumentError(f"unknown opening book version {version}; choose 1 to {NEWEST_BOOK}")
        return _read_book(game, max(number for number in range(1, version + 1) if book_stem(game, number) in DIGESTS))

    def draw(self, count: int, seed: int | Sequence[int]) -> tuple[Opening, ...]:
        """Draw `count` different openings at random. Raises InvalidArgumentError if the book has fewer."""
        if not 0 < count <= len(self.openings):
            raise InvalidArgumentError(
                f"the book of {self.key} has {len(self.openings)} openings and none is used twice in a match, so "
                f"a match can have 1 to {len(self.openings) * self.key.players} games, not {count * self.key.players}"
            )
        numbers = np.random.default_rng(seed).permutation(len(self.openings))[:count]
        return tuple(self.openings[number] for number in numbers)


def choose_openings(
    key: str | ConfigKey, games: int, seed: int, book_version: int = NEWEST_BOOK
) -> tuple[tuple[Opening, ...], OpeningBook | None]:
    """Return enough openings for at least `games` games, and their book.

    If the book has too few, return random openings and None instead.
    """
    book = OpeningBook.of(key, book_version)
    blocks = -(-games // book.key.players)  # rounded up
    if blocks <= len(book.openings):
        return book.draw(blocks, seed), book
    return random_openings(key, blocks, seed), None


def random_openings(key: str | ConfigKey, count: int, seed: int, choices: int = RANDOM_CHOICES) -> tuple[Opening, ...]:
    """Make `count` openings of random choices, each from its own seed; they may repeat and may favour a seat."""
    if count < 1:
        raise InvalidArgumentError("a match needs at least one game")

    openings: list[Opening] = []
    seeds = np.random.default_rng(seed).integers(1, 1 << 31, count)
    for first in range(0, count, GAMES_AT_ONCE):
        batch_seeds = seeds[first : first + GAMES_AT_ONCE]
        draws = np.array([np.random.default_rng(game_seed).random(choices) for game_seed in batch_seeds])
        batch = GameBatch.start(str(key), len(batch_seeds))
        choices_by_game: list[list[int]] = [[] for _ in batch_seeds]
        for i in range(choices):
            batch.advance()
            rows = np.flatnonzero(~batch.over)
            for row, choice in zip(rows, play_random_choice(batch, rows, draws[rows, i]), strict=True):
                choices_by_game[row].append(int(choice))
        openings += [Opening(first + row, tuple(ids)) for row, ids in enumerate(choices_by_game)]
    return tuple(openings)


def play_random_choice(batch: GameBatch, rows: IntArray, draws: npt.NDArray[np.float64]) -> IntArray:
    """Play a random legal choice in each game of `rows`, and return the choices.

    `draws` has one random number in [0, 1) for each of these games.
    """
    legal = batch.legal(rows)
    picks = legal.offsets[:-1] + (draws * np.diff(legal.offsets)).astype(np.int64)
    choices: IntArray = legal.ids[picks].astype(np.int64)
    batch.apply(choices, rows)
    return choices


def play_openings(batch: GameBatch, openings: Sequence[Opening]) -> list[list[int]]:
    """Play opening i in game i of a fresh batch. Return every decision played, forced ones included.

    Raises RulesError if an opening has an illegal choice.
    """
    decisions: list[list[int]] = [[] for _ in openings]
    for i in range(max(len(opening.choices) for opening in openings)):
        rows = np.array([row for row, opening in enumerate(openings) if len(opening.choices) > i], np.int64)
        forced = batch.advance(rows)
        choices = [openings[row].choices[i] for row in rows]
        batch.apply(choices, rows)
        for j, row in enumerate(rows):
            decisions[row] += [*forced[j].tolist(), choices[j]]
    return decisions


def book_stem(key: str, version: int) -> str:
    """The name of a book's file, without its suffix."""
    return key if version == 1 else f"{key}-v{version}"


@cache
def _read_book(key: str, version: int = 1) -> OpeningBook:
    stem = book_stem(key, version)
    name = f"{FOLDER}/{stem}.txt"
    try:
        content = resources.files(__package__).joinpath(name).read_bytes()
    except OSError as error:
        raise StorageError(f"the opening book {name} is missing ({error.strerror}): reinstall RingRift") from None
    digest = hashlib.sha256(content).hexdigest()
    if digest != DIGESTS[stem]:
        raise StorageError(f"the opening book {name} is damaged or from another version: reinstall RingRift")

    lines = content.decode("ascii").splitlines()[1:]
    openings = tuple(Opening(number, tuple(map(int, line.split()))) for number, line in enumerate(lines))
    return OpeningBook(ConfigKey.parse(key), OpeningBookRef(name=f"{key} v{version}", sha256=digest), openings)
