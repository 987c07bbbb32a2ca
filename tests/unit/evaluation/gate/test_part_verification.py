"""Parts that others have played: what is taken, and what is refused with its reason."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from ringrift_core.evaluation.gate.distributed_matchup import FileChunkSource
from ringrift_core.evaluation.gate.offer_file import (
    DelegatedChunk,
    DelegatedChunkList,
    read_delegated_chunks,
    write_delegated_chunks,
)
from ringrift_core.evaluation.matches.match_file import StoredMatch, write_match
from ringrift_core.evaluation.matches.series import MatchSeries
from ringrift_core.evaluation.openings import OpeningBook
from ringrift_core.game.config_key import ConfigKey
from tests.unit.evaluation.match_fixtures import NOW, strong, weak

KEY = ConfigKey.parse("hex8_2p")
SEED = [7, 0]
CHUNK = (2, 4)


@pytest.fixture(scope="module")
def series() -> MatchSeries:
    book = OpeningBook.of(KEY)
    return MatchSeries("row 0", strong(), weak(), book, book.draw(6, SEED), SEED)


@pytest.fixture(scope="module")
def part(series: MatchSeries) -> StoredMatch:
    return series.match(series.play(*CHUNK), seed=SEED[0], purpose="part", now=NOW)


class Judge:
    """Who takes parts, and what was said of those that were refused."""

    def __init__(self, folder: Path) -> None:
        self.path = folder / "parts.json"
        self.told: list[tuple[str, str]] = []
        self.parts = FileChunkSource(self.path, lambda name, reason: self.told.append((name, reason)))

    def offered_parts(self, *parts: DelegatedChunk) -> None:
        write_delegated_chunks(self.path, DelegatedChunkList(parts=parts))


def test_a_sound_part_gives_the_games_that_the_judge_would_have_played(tmp_path, series, part):
    judge = Judge(tmp_path)
    path = write_match(tmp_path, part)
    judge.offered_parts(DelegatedChunk(row=0, first=2, last=4, file=str(path)), DelegatedChunk(row=1, first=0, last=2))
    assert judge.parts.delegated_chunks(0) == {CHUNK: path}
    assert judge.parts.delegated_chunks(1) == {(0, 2): None}
    assert judge.parts.load_games(path, series, CHUNK) == series.play(*CHUNK)
    assert judge.told == []


def altered(change: Callable[[dict[str, Any]], None]) -> Callable[[StoredMatch], StoredMatch]:
    def make(part: StoredMatch) -> StoredMatch:
        form = part.model_dump()
        change(form)
        return StoredMatch.model_validate(form)

    return make


def game(number: int, **changes: object) -> Callable[[StoredMatch], StoredMatch]:
    return altered(lambda form: form["games"][number].update(changes))


def swap_winner(form: dict[str, Any]) -> None:
    first = form["games"][0]
    first.update(winner=1 - first["winner"], ranks=first["ranks"][::-1])


LIES = {
    "another seed": (altered(lambda form: form.update(seed=8)), "belongs to another match"),
    "other agents": (altered(lambda form: form.update(agents=form["agents"][::-1])), "belongs to another match"),
    "another book": (altered(lambda form: form["book"].update(sha256="0" * 64)), "belongs to another match"),
    "no part": (altered(lambda form: form.update(purpose="gauntlet")), "does not contain the games of blocks 2 to 3"),
    "one block": (altered(lambda form: form.update(games=form["games"][:2])), "does not contain the games"),
    "blocks turned": (
        altered(lambda form: form.update(games=form["games"][2:] + form["games"][:2])), "does not contain the games",
    ),
    "a block twice": (
        altered(lambda form: form.update(games=form["games"][:2] * 2)), "does not contain the games",
    ),
    "a block too many": (
        altered(lambda form: form.update(games=form["games"] + form["games"][:2])), "does not contain the games",
    ),
    "another winner": (altered(swap_winner), "game 0 does not match its record: winner"),
    "an illegal ply": (game(1, decisions=(65535,)), "game 1 does not match its record"),
}  # fmt: skip


@pytest.mark.parametrize("lie", LIES)
def test_a_part_that_is_wrong_in_any_way_is_refused_once_with_the_reason(tmp_path, series, part, lie):
    make, reason = LIES[lie]
    judge = Judge(tmp_path)
    path = write_match(tmp_path, make(part))
    judge.offered_parts(DelegatedChunk(row=0, first=2, last=4, file=str(path)))
    assert judge.parts.load_games(path, series, CHUNK) == ()
    assert judge.parts.delegated_chunks(0) == {}
    assert [(name, reason in why) for name, why in judge.told] == [(path.name, True)], judge.told


def test_a_part_that_is_not_there_or_damaged_is_refused(tmp_path, series, part):
    judge = Judge(tmp_path)
    path = write_match(tmp_path, part)
    path.write_bytes(path.read_bytes()[:-1])
    assert (
        judge.parts.load_games(path, series, CHUNK)
        == judge.parts.load_games(tmp_path / "gone.json", series, CHUNK)
        == ()
    )
    assert [name for name, _ in judge.told] == [path.name, "gone.json"]


def test_a_damaged_offer_offers_nothing_until_it_is_whole_again(tmp_path):
    judge = Judge(tmp_path)
    assert judge.parts.delegated_chunks(0) == {}
    judge.path.write_text("{")
    assert judge.parts.delegated_chunks(0) == judge.parts.delegated_chunks(0) == {}
    assert [name for name, _ in judge.told] == ["parts.json"]
    judge.offered_parts(DelegatedChunk(row=0, first=0, last=2))
    assert judge.parts.delegated_chunks(0) == {(0, 2): None}


def test_an_offer_is_read_as_it_was_written(tmp_path):
    offer = DelegatedChunkList(
        parts=(DelegatedChunk(row=1, first=0, last=2), DelegatedChunk(row=2, first=1, last=3, file="/a"))
    )
    write_delegated_chunks(tmp_path / "parts.json", offer)
    assert read_delegated_chunks(tmp_path / "parts.json") == offer
    assert read_delegated_chunks(tmp_path / "none.json") == DelegatedChunkList()
