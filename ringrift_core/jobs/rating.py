"""The rating job: plays a net against the bundled net and the nearest rungs of its game's ladder.

It reads no stored match, so a rating does not depend on the history of a folder. Like a gauntlet, it saves each chunk
of games in `work` and resumes from there.
"""

import json
from collections.abc import Callable, Iterator
from datetime import UTC, datetime

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.evaluation.gate.gauntlet import CHUNK_GAMES, GameGauntlet, GauntletSettings, ablation_opponents
from ringrift_core.evaluation.gate.sprt import SprtOutcome
from ringrift_core.evaluation.matches.journal import ChunkJournal
from ringrift_core.evaluation.matches.match_file import write_match
from ringrift_core.evaluation.matches.runner import MatchGameRecord
from ringrift_core.evaluation.matches.series import MatchSeries, SeriesHooks
from ringrift_core.evaluation.openings import BOOK_BY_SEARCH, OpeningBook
from ringrift_core.evaluation.ratings.estimates import BundledNetResult, EloEstimate
from ringrift_core.evaluation.ratings.performance import NEAREST, rate_against_nearest
from ringrift_core.game import Game
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.gauntlet import CHUNKS_FILE
from ringrift_core.jobs.runtime.device_reporter import DeviceReporter
from ringrift_core.jobs.runtime.lifecycle import EmitReport, JobStopped, make_raise_if_stopped
from ringrift_core.jobs.spec import RatingSpec
from ringrift_core.players.factory import Agent, load_agent
from ringrift_core.players.ladder import LADDER_SEARCH, ladder_rungs
from ringrift_core.players.names import NET_SIMS, NEWEST_EXPERT
from ringrift_core.storage import make_writable_folder

PURPOSE = "rating"  # stored with the matches
BOOK = BOOK_BY_SEARCH[LADDER_SEARCH]
SHARE_MAX = 0.99  # cap on the reported progress, because the number of games is known only at the end


def run_rating(spec: RatingSpec, emit: EmitReport, stopped: Callable[[], bool]) -> None:
    """Rate the net, or play until `stopped()`; `emit` gets device, progress and then done or stopped reports."""
    opponents = {rung.name: EloEstimate(elo=rung.elo, margin=rung.margin) for rung in ladder_rungs(spec.game)}
    bundled = f"{spec.bundled}:{NET_SIMS}"
    if bundled not in opponents:
        raise InvalidArgumentError(f"{spec.bundled} is not on this release's ladder; use {NEWEST_EXPERT}, or upgrade")
    opponents |= {f"{link.net}:{NET_SIMS}": link for link in spec.links}

    model = _load_agent(spec, f"{spec.model}:{NET_SIMS}")
    make_writable_folder(spec.out)
    beat = make_raise_if_stopped(DeviceReporter(stopped, emit, [model.evaluator]))
    fingerprint = json.dumps([PURPOSE, model.identity.id, spec.seed, Game.RULES_DIGEST]).encode()
    with ChunkJournal(spec.work / CHUNKS_FILE, fingerprint, datetime.now(UTC)) as journal:
        hooks = SeriesHooks(journal, beat)
        matches = _RatingMatches(spec, model, hooks, emit)
        try:
            rating = rate_against_nearest(opponents, bundled, spec.games, matches.play_chunk, quick=spec.quick)
            fails_baseline = spec.no_net_baseline and not _passes_ablations(spec, model, hooks, journal.started_at)
        except JobStopped:
            emit({"event": "stopped"})
            return
        match_reports = list(matches.store(journal.started_at))

    emit(
        {
            "event": "done",
            "model": model.identity.sha256,
            **rating.model_dump(),
            "games": matches.game_count,
            "vs_bundled": matches.bundled_result(bundled).model_dump(),
            "fails_no_net_baseline": fails_baseline,
            "matches": match_reports,
        }
    )


class _RatingMatches:
    """The matches of one rating, by opponent. An opponent is loaded when it is first played."""

    def __init__(self, spec: RatingSpec, model: Agent, hooks: SeriesHooks, emit: EmitReport) -> None:
        self._spec = spec
        self._model = model
        self._hooks = hooks
        self._emit = emit
        self._book = OpeningBook.of(spec.game, BOOK)
        self._players = self._book.key.players
        self._matches: dict[str, tuple[MatchSeries, list[MatchGameRecord]]] = {}

    @property
    def game_count(self) -> int:
        """The games played against all opponents."""
        return sum(len(games) for _, games in self._matches.values())

    def play_chunk(self, opponent: str) -> list[int]:
        """Play the next games against an opponent. Return the block counts of all games against it."""
        if opponent not in self._matches:
            self._matches[opponent] = self._create_series(opponent), []
        series, games = self._matches[opponent]
        first = len(games) // self._players
        last = first + series.chunks_at_once * (CHUNK_GAMES // self._players)
        games += series.play(first, min(last, len(series.openings)))

        result = series.result(games)
        stage = f"rating against {series.other.identity.name}: {result.wins[0]} of {len(games)} games won"
        expected_matches = 1 if self._spec.quick else 1 + NEAREST
        share = min(SHARE_MAX, self.game_count / (expected_matches * self._spec.games))
        self._emit({"event": "progress", "stage": stage, "share": share})
        return result.blocks()

    def bundled_result(self, opponent: str) -> BundledNetResult:
        """Summarise the match against the bundled net."""
        series, games = self._matches[opponent]
        result = series.result(games)
        share, low, high = result.share(0)
        return BundledNetResult(
            opponent=self._spec.bundled,
            games=len(games),
            wins=result.wins[0],
            share=share,
            low=low,
            high=high,
            even_share=1 / self._players,
        )

    def store(self, now: datetime) -> Iterator[dict[str, object]]:
        """Write each match, and yield its report."""
        for series, games in self._matches.values():
            path = write_match(self._spec.out, series.match(games, seed=self._spec.seed, purpose=PURPOSE, now=now))
            wins = series.result(games).wins[0]
            yield {"name": series.other.identity.name, "games": len(games), "wins": wins, "match": path.stem}

    def _create_series(self, opponent: str) -> MatchSeries:
        agent = _load_agent(self._spec, opponent)
        seed = [self._spec.seed, *agent.identity.id.encode()]
        blocks = -(-self._spec.games // self._players)  # rounded up
        openings = self._book.draw(blocks, seed)
        return MatchSeries(agent.identity.id, self._model, agent, self._book, openings, seed, self._hooks)


def _passes_ablations(spec: RatingSpec, model: Agent, hooks: SeriesHooks, now: datetime) -> bool:
    key = ConfigKey.parse(spec.game)
    gauntlet = GameGauntlet(key, GauntletSettings(seed=spec.seed, book=BOOK), spec.out, hooks)
    return gauntlet.run(model, ablation_opponents(key, model.identity), now).verdict is SprtOutcome.PASSED


def _load_agent(spec: RatingSpec, player: str) -> Agent:
    key = ConfigKey.parse(spec.game)
    return load_agent(player, key, search=LADDER_SEARCH, device=spec.device, deterministic=spec.deterministic)
