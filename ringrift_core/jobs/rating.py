"""The rating job: plays the matches that champion_rating.py chooses for a net.

It reads no stored match, so a rating does not depend on the history of a folder. Like a gauntlet, it saves each chunk
of games in `work` and resumes from there. With spare cores, threads play the next chunks ahead into that store, so
the rating is the same with any number of them.
"""

import json
import threading
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from math import ceil
from typing import Self

from ringrift_core.config.environment import spare_core_count
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.evaluation.gate.gauntlet import CHUNK_GAMES, GameGauntlet, GauntletSettings, ablation_opponents
from ringrift_core.evaluation.gate.sprt import SprtOutcome
from ringrift_core.evaluation.matches.journal import ChunkJournal
from ringrift_core.evaluation.matches.match_file import write_match
from ringrift_core.evaluation.matches.runner import MatchGameRecord, MatchResult
from ringrift_core.evaluation.matches.series import MatchSeries, SeriesHooks
from ringrift_core.evaluation.openings import BOOK_BY_SEARCH, OpeningBook
from ringrift_core.evaluation.ratings.champion_rating import RatingPlan, rate_champion
from ringrift_core.evaluation.ratings.estimates import BundledNetResult, EloEstimate, StrangerResult
from ringrift_core.evaluation.ratings.performance import NEAREST
from ringrift_core.evaluation.ratings.strangers import HANDICAP, list_strangers
from ringrift_core.game import Game
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.gauntlet import CHUNKS_FILE
from ringrift_core.jobs.runtime.device_reporter import DeviceReporter
from ringrift_core.jobs.runtime.lifecycle import EmitReport, JobStopped, make_raise_if_stopped
from ringrift_core.jobs.spec import RatingSpec
from ringrift_core.players.factory import Agent, load_agent
from ringrift_core.players.ladder import LADDER_SEARCH, find_expert_line, ladder_rungs
from ringrift_core.players.names import NET_SIMS, NEWEST_EXPERT
from ringrift_core.storage import make_writable_folder
from ringrift_core.system.worker_threads import map_in_threads

PURPOSE = "rating"  # stored with the matches
BOOK = BOOK_BY_SEARCH[LADDER_SEARCH]
CHUNK_THREADS_MAX = 4  # each has its own copies of two nets, and holds the GIL for about a fifth of its time
SHARE_MAX = 0.99  # cap on the reported progress, because the number of games is known only at the end


def run_rating(spec: RatingSpec, emit: EmitReport, stopped: Callable[[], bool]) -> None:
    """Rate the net, or play until `stopped()`; `emit` gets device, progress and then done or stopped reports."""
    plan = _build_plan(spec)
    model = _load_agent(spec, f"{spec.model}:{spec.sims}")
    make_writable_folder(spec.out)
    beat = make_raise_if_stopped(DeviceReporter(stopped, emit, [model.evaluator]))
    fingerprint = json.dumps([PURPOSE, model.identity.id, spec.seed, Game.RULES_DIGEST]).encode()
    with ChunkJournal(spec.work / CHUNKS_FILE, fingerprint, datetime.now(UTC)) as journal:
        hooks = SeriesHooks(journal, beat)
        matches = _RatingMatches(spec, model, hooks, emit)
        try:
            strength = rate_champion(plan, matches)
            fails_baseline = spec.no_net_baseline and not _passes_ablations(spec, model, hooks, journal.started_at)
        except JobStopped:
            emit({"event": "stopped"})
            return
        match_reports = list(matches.store(journal.started_at))

    emit(
        {
            "event": "done",
            "model": model.identity.sha256,
            **strength.model_dump(),
            "baseline_strangers": {sha256: result.model_dump() for sha256, result in matches.baseline_results.items()},
            "fails_no_net_baseline": fails_baseline,
            "matches": match_reports,
        }
    )


def _build_plan(spec: RatingSpec) -> RatingPlan:
    opponents = {rung.name: EloEstimate(elo=rung.elo, margin=rung.margin) for rung in ladder_rungs(spec.game)}
    bundled = find_expert_line(spec.game, spec.bundled)
    if bundled is None:
        raise InvalidArgumentError(f"{spec.bundled} is not on this release's ladder; use {NEWEST_EXPERT}, or upgrade")
    return RatingPlan(
        net=f"{spec.model}:{spec.sims // HANDICAP}",
        players=ConfigKey.parse(spec.game).players,
        opponents=opponents | {f"{link.net}:{NET_SIMS}": link for link in spec.links},
        bundled=bundled.name,
        baselines={f"{baseline.net}:{NET_SIMS // HANDICAP}": baseline for baseline in spec.baselines},
        games=spec.games,
        quick=spec.quick,
        long_match_games=spec.long_match_games,
        stranger_games=spec.stranger_games,
    )


@dataclass(slots=True)
class GrowingMatch:
    """A match that is played chunk by chunk, for as long as the rating needs."""

    series: MatchSeries
    games: list[MatchGameRecord] = field(default_factory=list)

    @classmethod
    def begin(cls, name: str, one: Agent, other: Agent, book: OpeningBook, seed: int, hooks: SeriesHooks) -> Self:
        """Begin a match of `one` against copies of `other`. Its openings depend on the seed and on `name`."""
        series_seed = [seed, *name.encode()]
        return cls(MatchSeries(name, one, other, book, book.draw(len(book.openings), series_seed), series_seed, hooks))

    @property
    def result(self) -> MatchResult:
        """The result so far."""
        return self.series.result(self.games)

    def next_chunks(self, games_max: int) -> list[tuple[int, int]]:
        """The bounds of the chunks to come. `games_max` limits the whole match, and is rounded up to whole blocks."""
        players = self.series.book.key.players
        size = self.series.chunks_at_once * (CHUNK_GAMES // players)
        end = ceil(games_max / players)
        return [(first, min(first + size, end)) for first in range(len(self.games) // players, end, size)]

    def play_chunk(self, games_max: int) -> None:
        """Play the first of the `next_chunks`, if there is one."""
        if chunks := self.next_chunks(games_max):
            self.games += self.series.play(*chunks[0])


class _RatingMatches:
    """The matches of one rating. A player is loaded when it first plays."""

    def __init__(self, spec: RatingSpec, model: Agent, hooks: SeriesHooks, emit: EmitReport) -> None:
        self._spec = spec
        self._model = model
        self._hooks = hooks
        self._emit = emit
        self._book = OpeningBook.of(spec.game, BOOK)
        self._matches: dict[str, GrowingMatch] = {}  # by opponent
        self._stranger_matches: dict[str, list[GrowingMatch]] = {}  # by net
        self.baseline_results: dict[str, StrangerResult] = {}  # of the strangers, by the baseline's digest

    @property
    def game_count(self) -> int:
        """The games played against the bundled net, rungs and links."""
        return sum(len(match.games) for match in self._matches.values())

    def play_chunk(self, opponent: str, games_max: int) -> list[int]:
        """Play the next games against an opponent. Return the block counts of all games against it."""
        if opponent not in self._matches:
            agent = _load_agent(self._spec, opponent)
            self._matches[opponent] = self._begin_match(agent.identity.id, self._model, agent)
        match = self._matches[opponent]
        self._play_ahead({(f"{self._spec.model}:{self._spec.sims}", opponent): match}, games_max)
        match.play_chunk(games_max)
        name = match.series.other.identity.name
        self._report(f"rating against {name}: {match.result.wins[0]} of {len(match.games)} games won")
        return match.result.blocks()

    def play_strangers(self, net: str, games: int) -> StrangerResult:
        """Let the strangers play against a net until they have this many games. Return the result of all."""
        strangers = list_strangers(self._spec.game)
        if net not in self._stranger_matches:
            agent = _load_agent(self._spec, net)
            self._stranger_matches[net] = [
                self._begin_match(f"{name} among {agent.identity.id}", _load_agent(self._spec, name), agent)
                for name in strangers
            ]
        matches = self._stranger_matches[net]
        games_each = ceil(games / len(strangers))
        by_players = {(stranger, net): match for stranger, match in zip(strangers, matches, strict=True)}
        for (stranger, _), match in by_players.items():
            while len(match.games) < games_each:
                self._play_ahead(by_players, games_each)
                match.play_chunk(games_each)
                self._report(f"the stranger {stranger} has won {match.result.wins[0]} of {len(match.games)} games")

        result = StrangerResult(
            strangers=strangers,
            games=sum(len(match.games) for match in matches),
            wins=sum(match.result.wins[0] for match in matches),
        )
        if (sha256 := matches[0].series.other.identity.sha256) != self._model.identity.sha256:
            self.baseline_results[sha256] = result
        return result

    def bundled_result(self, opponent: str) -> BundledNetResult:
        """Summarize the match against the bundled net."""
        match = self._matches[opponent]
        share, low, high = match.result.share(0)
        return BundledNetResult(
            opponent=self._spec.bundled,
            games=len(match.games),
            wins=match.result.wins[0],
            share=share,
            low=low,
            high=high,
            even_share=1 / self._book.key.players,
        )

    def store(self, now: datetime) -> Iterator[dict[str, object]]:
        """Write each match but those of the strangers, and yield its report."""
        for match in self._matches.values():
            stored = match.series.match(match.games, seed=self._spec.seed, purpose=PURPOSE, now=now)
            path = write_match(self._spec.out, stored)
            name = match.series.other.identity.name
            yield {"name": name, "games": len(match.games), "wins": match.result.wins[0], "match": path.stem}

    def _begin_match(self, name: str, one: Agent, other: Agent) -> GrowingMatch:
        return GrowingMatch.begin(name, one, other, self._book, self._spec.seed, self._hooks)

    def _play_ahead(self, matches: Mapping[tuple[str, str], GrowingMatch], games_max: int) -> None:
        """Unless the next chunk of the matches is stored, play and store it and those after it, one per thread.

        `matches` is by the names of their two players.
        """
        chunks = [
            (names, match.series, bounds) for names, match in matches.items() for bounds in match.next_chunks(games_max)
        ]
        chunks = chunks[: min(spare_core_count(), CHUNK_THREADS_MAX)]
        if len(chunks) < 2 or any(series.stored_games(*bounds) for _, series, bounds in chunks):
            return
        lock = threading.Lock()

        def beat() -> None:
            with lock:
                self._hooks.beat()

        tasks: list[tuple[MatchSeries, tuple[int, int]]] = []
        for names, series, bounds in chunks:  # an evaluator serves one thread
            one, other = (_load_agent(self._spec, name) for name in names) if tasks else (series.one, series.other)
            tasks.append((replace(series, one=one, other=other, watch=SeriesHooks(beat=beat)), bounds))
        played = map_in_threads(lambda task: task[0].play(*task[1]), tasks, len(tasks))
        for (series, (first, _)), games in zip(tasks, played, strict=True):
            self._hooks.store.save(series.name, first, games)

    def _report(self, stage: str) -> None:
        expected_matches = 1 if self._spec.quick else 1 + NEAREST
        share = min(SHARE_MAX, self.game_count / (expected_matches * self._spec.games))
        self._emit({"event": "progress", "stage": stage, "share": share})


def _passes_ablations(spec: RatingSpec, model: Agent, hooks: SeriesHooks, now: datetime) -> bool:
    key = ConfigKey.parse(spec.game)
    gauntlet = GameGauntlet(key, GauntletSettings(seed=spec.seed, book=BOOK), spec.out, hooks)
    return gauntlet.run(model, ablation_opponents(key, model.identity), now).verdict is SprtOutcome.PASSED


def _load_agent(spec: RatingSpec, player: str) -> Agent:
    key = ConfigKey.parse(spec.game)
    return load_agent(player, key, search=LADDER_SEARCH, device=spec.device, deterministic=spec.deterministic)
