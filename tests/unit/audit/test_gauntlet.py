"""Gauntlets that others hand in: what was asked for holds up, whatever else they say does not."""

from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest

from ringrift_core.audit import gauntlet as gauntlet_audit
from ringrift_core.audit import match_moves
from ringrift_core.audit.gauntlet import RequestedGauntlet, audit_decisions, verify_gauntlet
from ringrift_core.audit.match_moves import find_heuristic_mismatches, make_search_checker
from ringrift_core.errors import StorageError
from ringrift_core.evaluation.gate import gauntlet as gauntlets
from ringrift_core.evaluation.gate.gauntlet import GameGauntlet, GauntletSettings, gauntlet_opponents
from ringrift_core.evaluation.gate.gauntlet_result import GauntletResult, read_gauntlet, write_gauntlet
from ringrift_core.evaluation.gate.roles import OpponentRole
from ringrift_core.evaluation.gate.sprt import SprtOutcome
from ringrift_core.evaluation.gate.thresholds import GateThresholds
from ringrift_core.evaluation.matches.match_file import StoredMatch, read_match, write_match
from ringrift_core.evaluation.openings import OpeningBook
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.baselines import RandomPlayer
from ringrift_core.players.factory import Agent
from ringrift_core.players.heuristic_scoring import HeuristicEvaluator
from ringrift_core.players.search_player import SearchPlayer
from tests.unit.evaluation.match_fixtures import NOW, strong, weak

KEY = ConfigKey.parse("hex8_2p")
EASY = GateThresholds(random=0.3, heuristic=0.05, champion=0.2)
SETTINGS = GauntletSettings(seed=7, games=8, games_max=40, thresholds=EASY)
WANTED = RequestedGauntlet(KEY, SETTINGS, "a" * 64, "1" * 64, ("2" * 64,))


def played(folder: Path, settings: GauntletSettings = SETTINGS, candidate: Agent | None = None) -> str:
    """A gauntlet of a strong candidate; the stem of its result."""
    gauntlet = GameGauntlet(KEY, settings, folder)
    result = gauntlet.run(candidate or strong(), gauntlet_opponents(KEY, weak("1"), [weak("2")]), NOW)
    return gauntlet.save_result(result).stem


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("results")


@pytest.fixture(scope="module")
def stem(folder: Path) -> str:
    return played(folder)


def test_a_gauntlet_as_it_was_asked_for_holds_up(folder: Path, stem: str):
    matches = verify_gauntlet(WANTED, folder, stem)
    assert [match.agents[1].sha256[0] for match in matches[2:]] == ["1", "2"]


@pytest.mark.parametrize(
    ("wanted", "fault"),
    [
        (replace(WANTED, candidate="b" * 64), "another gauntlet"),
        (replace(WANTED, settings=replace(SETTINGS, seed=8)), "another gauntlet"),
        (replace(WANTED, settings=replace(SETTINGS, candidate_number=2)), "another gauntlet"),
        (replace(WANTED, settings=replace(SETTINGS, book=1)), "requested opening book"),
        (replace(WANTED, champion="3" * 64), "all the requested opponents"),
        (replace(WANTED, anchors=()), "all the requested opponents"),
        (replace(WANTED, anchors=("2" * 64, "3" * 64)), "all the requested opponents"),
        (replace(WANTED, settings=replace(SETTINGS, thresholds=replace(EASY, random=0.4))), "a different test"),
    ],
)
def test_the_result_of_another_gauntlet_does_not(folder: Path, stem: str, wanted: RequestedGauntlet, fault: str):
    with pytest.raises(StorageError, match=fault):
        verify_gauntlet(wanted, folder, stem)


def test_the_verdict_must_be_the_one_that_was_handed_in(folder: Path, stem: str, tmp_path: Path):
    weaker = played(tmp_path, candidate=weak("a"))
    verify_gauntlet(replace(WANTED, verdict=SprtOutcome.UNDECIDED), tmp_path, weaker)
    for wanted, where, what in (
        (WANTED, tmp_path, weaker),
        (replace(WANTED, verdict=SprtOutcome.UNDECIDED), folder, stem),
    ):
        with pytest.raises(StorageError, match="was reported"):
            verify_gauntlet(wanted, where, what)


def test_games_from_chosen_openings_do_not_count(tmp_path: Path):
    """Somebody plays from openings that suit the candidate, and says that they are those of the seed."""
    stem = played(tmp_path, replace(SETTINGS, seed=9))
    result, matches = read_all(tmp_path, stem)
    rows = [
        row.model_copy(update={"match": write_match(tmp_path, match.model_copy(update={"seed": 7})).stem})
        for row, match in zip(result.rows, matches, strict=True)
    ]
    lie = write_gauntlet(tmp_path, result.model_copy(update={"rows": tuple(rows), "seed": 7}))
    with pytest.raises(StorageError, match="not the requested ones"):
        verify_gauntlet(WANTED, tmp_path, lie.stem)


def test_a_row_that_went_on_after_its_test_had_decided_does_not_count(tmp_path: Path, monkeypatch):
    """Whoever may choose when to stop sooner or later passes."""
    monkeypatch.setattr(gauntlets, "CHUNK_GAMES", 8)
    stem = played(tmp_path, replace(SETTINGS, games=40))
    result, _ = read_all(tmp_path, stem)
    lie = write_gauntlet(tmp_path, result.model_copy(update={"games_min": 8}))
    with pytest.raises(StorageError, match="the test should have ended after"):
        verify_gauntlet(WANTED, tmp_path, lie.stem)


def read_all(folder: Path, stem: str) -> tuple[GauntletResult, list[StoredMatch]]:
    result = read_gauntlet(folder / "gauntlets" / f"{stem}.json")
    return result, [read_match(folder / f"{row.match}.json") for row in result.rows]


# ---- who has made the decisions ----


def looked_at(matches: list[StoredMatch], blocks: tuple[tuple[int, int, int], ...]) -> int:
    return audit_decisions(
        OpeningBook.of(KEY), matches, blocks, lambda _: {0: find_heuristic_mismatches}, np.random.default_rng(1)
    )


def test_only_what_others_have_played_is_examined(folder: Path, stem: str):
    _, matches = read_all(folder, stem)
    assert looked_at(matches, ()) == 0
    one, all_rows = looked_at(matches, ((2, 0, 1),)), looked_at(matches, tuple((row, 0, 1 << 30) for row in range(4)))
    assert 0 < one < all_rows


def test_decisions_of_somebody_else_are_found_out(tmp_path: Path):
    """A random player passes under the name of the heuristic, because its opponents blunder."""
    stem = played(tmp_path, candidate=Agent(strong().identity, RandomPlayer))
    _, matches = read_all(tmp_path, stem)
    with pytest.raises(StorageError, match="differ from what the named players would choose"):
        looked_at(matches, ((0, 0, 1 << 30),))


def test_a_search_is_recognised_by_its_decisions(tmp_path: Path):
    searching = Agent(strong().identity, lambda rng: SearchPlayer("s", HeuristicEvaluator(), 16, rng))
    _, matches = read_all(tmp_path, played(tmp_path, replace(SETTINGS, games_max=8), searching))
    examiners = {0: make_search_checker(HeuristicEvaluator(), 16)}
    rng = np.random.default_rng(1)
    assert audit_decisions(OpeningBook.of(KEY), matches[:1], ((0, 0, 4),), lambda _: examiners, rng) > 0
    with pytest.raises(StorageError, match="differ from what the named players would choose"):
        audit_decisions(OpeningBook.of(KEY), matches[:1], ((0, 0, 4),), lambda _: {1: examiners[0]}, rng)


@pytest.mark.parametrize("odd_every", [1000, 6])
def test_a_slow_net_is_examined_within_the_limit_and_all_matches_count_together(folder, stem, monkeypatch, odd_every):
    searched = []
    monkeypatch.setattr(match_moves, "monotonic", lambda: 3.0 * len(searched))

    def examine(_batch, made):
        searched.extend(made)
        return (len(searched) - np.arange(len(made))) % odd_every == 0

    matches, blocks = read_all(folder, stem)[1], [(row, 0, 1000) for row in range(4)]
    with pytest.raises(StorageError, match="checked decisions differ") if odd_every == 6 else nullcontext():
        audit_decisions(
            OpeningBook.of(KEY), matches, blocks, lambda _: {0: examine, 1: examine}, np.random.default_rng(1), 120
        )
    assert 40 <= len(searched) <= 44


@pytest.mark.parametrize("search", [{"search": 1}, {"search": 2, "options": ("c_puct=9",)}])
def test_a_result_of_another_search_is_refused(folder: Path, stem: str, search: dict):
    result = read_gauntlet(folder / "gauntlets" / f"{stem}.json")
    candidate = result.candidate.model_copy(update={"sims": 64, **search})
    path = write_gauntlet(folder, result.model_copy(update={"candidate": candidate}))
    with pytest.raises(StorageError, match="requested search, version 2"):
        verify_gauntlet(WANTED, folder, path.stem)


@pytest.mark.parametrize(("has_champion", "expected_s"), [(True, [4, 4, 16, 4]), (False, [7, 7, 7, 7])])
def test_only_a_match_against_a_champion_gets_more_time(folder, stem, monkeypatch, has_champion, expected_s):
    budgets_s = []

    def recompute(book, games, checkers, rng, budget_s):
        budgets_s.append(budget_s)
        return match_moves.recompute_decisions(book, games[:1], checkers, rng, budget_s)

    monkeypatch.setattr("ringrift_core.audit.gauntlet.recompute_decisions", recompute)
    _, matches = read_all(folder, stem)
    blocks = [(matchup, 0, 1) for matchup in range(4)]
    checkers = {0: find_heuristic_mismatches}
    rng = np.random.default_rng(1)
    audit_decisions(OpeningBook.of(KEY), matches, blocks, lambda _: checkers, rng, 28, has_champion=has_champion)
    assert budgets_s == expected_s


@pytest.fixture
def submission(folder, stem, monkeypatch):
    """The stored gauntlet, for a test to forge. Its games are taken to be legal."""
    result, matches = read_all(folder, stem)
    stored = SimpleNamespace(result=result, matches=matches)
    monkeypatch.setattr(gauntlet_audit, "read_gauntlet", lambda _: stored.result)
    monkeypatch.setattr(gauntlet_audit, "check_gauntlet", lambda *_: stored.matches[: len(stored.result.rows)])
    return stored


@pytest.mark.parametrize(
    ("field", "forge", "fault"),
    [
        ("seed", lambda seed: seed + 1, "not the requested ones"),
        ("games", lambda games: games[2:] + games[:2], "not the requested ones"),
        ("games", lambda games: games[:-2], "38 games were played .* should have ended after 40"),
    ],
)
def test_a_match_must_have_exactly_the_requested_games(submission, field, forge, fault):
    match = submission.matches[0]
    submission.matches[0] = match.model_copy(update={field: forge(getattr(match, field))})
    with pytest.raises(StorageError, match=fault):
        verify_gauntlet(WANTED, Path(), "")


def test_a_match_must_end_at_the_first_decision_after_its_minimum(submission, monkeypatch):
    monkeypatch.setattr(gauntlets, "CHUNK_GAMES", 8)
    with pytest.raises(StorageError, match="40 games were played"):
        verify_gauntlet(WANTED, Path(), "")
    submission.result = submission.result.model_copy(update={"games_min": 40})
    assert verify_gauntlet(replace(WANTED, settings=replace(SETTINGS, games=40)), Path(), "") == submission.matches


def test_a_verdict_that_differs_from_the_stored_one_is_refused(submission):
    with pytest.raises(StorageError, match="was reported"):
        verify_gauntlet(replace(WANTED, verdict=SprtOutcome.FAILED), Path(), "")


def test_a_first_gauntlet_without_its_ablations_is_refused(submission):
    first = replace(WANTED, champion=None, anchors=())
    assert OpponentRole.NO_NET in dict(first.opponents)
    submission.result = submission.result.model_copy(update={"rows": submission.result.rows[:2]})
    with pytest.raises(StorageError, match="did not play all"):
        verify_gauntlet(first, Path(), "")


@pytest.mark.parametrize(("mismatches", "fault"), [(8, None), (9, "18 of 2000 checked"), (11, "11 of 1000 checked")])
def test_a_sample_of_the_guests_blocks_may_have_only_a_few_mismatches(monkeypatch, mismatches, fault):
    samples = []

    def recompute(_book, games, _checkers, _rng, budget_s):
        assert budget_s == 30
        samples.append(set(games))
        return match_moves.MismatchCounts(1000, mismatches)

    monkeypatch.setattr(gauntlet_audit, "recompute_decisions", recompute)
    match = SimpleNamespace(players=3, games=range(300), agents=[weak().identity] * 3)
    blocks = [(1, 2, 4), (3, 0, 100), (4, 0, 100)]  # the gauntlet has ended before the last of them
    with pytest.raises(StorageError, match=fault) if fault else nullcontext():
        assert audit_decisions(None, [match] * 4, blocks, lambda _: {}, np.random.default_rng(1), 60) == 2000
        assert (samples[0], len(samples[1])) == (set(range(6, 12)), 30)
