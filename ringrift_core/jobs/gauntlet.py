"""The gauntlet job: plays a candidate against the champion in a qualification match, then through the promotion gate.

Each chunk of games is saved in the job's own folder (`work`) once it is played, so a job that was stopped or killed
resumes with the same spec and reaches the same verdict. Matches and the result are written to `out` when they are
complete. Chunks that other processes have played in advance (`parts`) are used instead of being played here.
"""

import json
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path

from ringrift_core.evaluation.elo_conversion import win_rate_to_elo
from ringrift_core.evaluation.gate.distributed_matchup import NO_HELPERS, ChunkStarted, FileChunkSource, HelperHooks
from ringrift_core.evaluation.gate.gauntlet import (
    CHUNK_GAMES,
    GameGauntlet,
    GauntletOpponent,
    GauntletSettings,
    MatchupProgress,
    gauntlet_opponents,
    validate_opponents,
)
from ringrift_core.evaluation.gate.gauntlet_result import MatchupResult, write_gauntlet
from ringrift_core.evaluation.matches.journal import ChunkJournal
from ringrift_core.evaluation.matches.match_file import write_match
from ringrift_core.evaluation.matches.series import MatchSeries, SeriesHooks
from ringrift_core.evaluation.openings import BOOK_BY_SEARCH, OpeningBook
from ringrift_core.game import Game
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.runtime.device_reporter import DeviceReporter
from ringrift_core.jobs.runtime.lifecycle import EmitReport, JobStopped, make_raise_if_stopped
from ringrift_core.jobs.runtime.recording import open_game_recorder
from ringrift_core.jobs.spec import GauntletSpec
from ringrift_core.players.factory import Agent, load_agent
from ringrift_core.storage import make_writable_folder

CHUNKS_FILE = "chunks.jsonl"
QUALIFICATION = "qualification"  # purpose of the match against the champion before the gate
QUALIFICATION_SEED = 1 << 32  # in place of a matchup number, so that the match has its own openings
# These may differ when a job resumes.
RELOCATABLE_FIELDS = {"candidate", "champion", "anchors", "out", "work", "parts", "device", "record"}


def run_gauntlet(spec: GauntletSpec, emit: EmitReport, stopped: Callable[[], bool]) -> None:
    """Run the job to its verdict or until `stopped()`, which is called after every decision in a game.

    `emit` gets resumed, device, qualified, playing, taken, refused, progress and then done or stopped reports.
    """
    key = ConfigKey.parse(spec.game)
    candidate, opponents = load_gauntlet_agents(spec, key)
    validate_opponents(candidate, opponents)
    stopped = DeviceReporter(stopped, emit, [candidate.evaluator])
    make_writable_folder(spec.out)

    fingerprint = job_fingerprint(spec, candidate, opponents)
    with (
        ChunkJournal(spec.work / CHUNKS_FILE, fingerprint, datetime.now(UTC)) as journal,
        open_game_recorder(spec) as recorder,
    ):
        hooks = SeriesHooks(journal, make_raise_if_stopped(stopped), recorder)
        helpers = _HelperPartReporter(emit)
        gauntlet = GameGauntlet(key, gauntlet_settings(spec), spec.out, hooks, helpers.make_helper_hooks(spec))
        if journal.game_count:
            emit({"event": "resumed", "games": journal.game_count})

        now = journal.started_at  # survives a restart, so that a resumed job writes the same files
        qualification = None
        try:
            champion = next((opponent.agent for opponent in opponents if opponent.role == "champion"), None)
            if champion is not None and spec.qualify_games:
                qualification = play_qualification(spec, candidate, champion, hooks, now)
                emit({"event": "qualified", **qualification})
            result = gauntlet.run(candidate, opponents, now, lambda matchup: emit(matchup_progress_report(matchup)))
        except JobStopped:
            emit({"event": "stopped"})
            return
        stem = write_gauntlet(spec.out, result).stem

    emit(
        {
            "event": "done",
            "result": stem,
            "candidate": result.candidate.sha256,
            "verdict": result.verdict.value,
            "reason": result.reason,
            "rows": [matchup_to_dict(matchup) for matchup in result.rows],
            "parts": helpers.parts_used,
            "qualification": qualification,
        }
    )


def load_gauntlet_agents(spec: GauntletSpec, key: ConfigKey) -> tuple[Agent, list[GauntletOpponent]]:
    """Load the candidate and its opponents. Raises RulesError or StorageError if a net cannot be loaded."""
    champion = None if spec.champion is None else _load_agent(spec, spec.champion)
    candidate = _load_agent(spec, spec.candidate)
    anchors = [_load_agent(spec, path) for path in spec.anchors]
    return candidate, gauntlet_opponents(key, champion, anchors)


def _load_agent(spec: GauntletSpec, net: Path) -> Agent:
    key = ConfigKey.parse(spec.game)
    return load_agent(
        f"{net}:{spec.sims}", key, search=spec.search, device=spec.device, deterministic=spec.deterministic
    )


def gauntlet_settings(spec: GauntletSpec) -> GauntletSettings:
    """Build the gauntlet's settings from a spec. Raises InvalidArgumentError if they contradict each other."""
    return GauntletSettings(
        seed=spec.seed,
        games=spec.games,
        games_max=spec.games_max,
        candidate_number=spec.candidate_number,
        thresholds=spec.rates.to_gate_thresholds,
        book=BOOK_BY_SEARCH[spec.search],
    )


def job_fingerprint(spec: GauntletSpec, candidate: Agent, opponents: list[GauntletOpponent]) -> bytes:
    """Return bytes that identify the job wherever its files are. Only chunks saved with them are resumed."""
    gauntlet = GameGauntlet(ConfigKey.parse(spec.game), gauntlet_settings(spec), spec.out)
    matchups = gauntlet.matchup_order(candidate, opponents)
    fields = {
        "spec": spec.model_dump(mode="json", exclude=set(RELOCATABLE_FIELDS)),
        "agents": [candidate.identity.id, *(f"{opponent.role} {opponent.agent.identity.id}" for opponent in matchups)],
        "book": OpeningBook.of(spec.game, BOOK_BY_SEARCH[spec.search]).record.sha256,
        "rules_digest": Game.RULES_DIGEST,
        "chunk_games": CHUNK_GAMES,
    }
    return json.dumps(fields, sort_keys=True).encode()


class _HelperPartReporter:
    """Reports and counts the chunks that other processes have played in advance."""

    def __init__(self, emit: EmitReport) -> None:
        self._emit = emit
        self.parts_used = 0  # chunks used instead of being played here

    def make_helper_hooks(self, spec: GauntletSpec) -> HelperHooks:
        """Return hooks that use the parts listed in `spec.parts`, or NO_HELPERS if the spec has no such file."""
        if spec.parts is None:
            return NO_HELPERS
        source = FileChunkSource(spec.parts, self._report_refused_part)
        return HelperHooks(source, lambda started: self._emit(chunk_started_report(started)), self._report_used_part)

    def _report_used_part(self) -> None:
        self.parts_used += 1
        self._emit({"event": "taken", "parts": self.parts_used})

    def _report_refused_part(self, name: str, reason: str) -> None:
        self._emit({"event": "refused", "part": name, "reason": reason})


def chunk_started_report(started: ChunkStarted) -> dict[str, object]:
    """The report of the chunk that this process begins, and of those that others may play meanwhile."""
    first, last = started.chunk
    ahead = list(map(list, started.ahead))
    return {"event": "playing", "row": started.matchup, "first": first, "last": last, "ahead": ahead}


def play_qualification(
    spec: GauntletSpec, candidate: Agent, champion: Agent, hooks: SeriesHooks, now: datetime
) -> dict[str, object]:
    """Play and store the qualification match against the champion, and return its report."""
    book = OpeningBook.of(spec.game, BOOK_BY_SEARCH[spec.search])
    players = book.key.players
    seed = [spec.seed, QUALIFICATION_SEED]
    blocks = -(-spec.qualify_games // players)  # rounded up
    openings = book.draw(blocks, seed)
    series = MatchSeries(QUALIFICATION, candidate, champion, book, openings, seed, hooks)
    games = series.play_all(CHUNK_GAMES)
    path = write_match(spec.out, series.match(games, seed=spec.seed, purpose=QUALIFICATION, now=now))

    wins = series.result(games).wins[0]
    share = wins / len(games)
    # Keep the share half a game away from 0 and 1, so that its Elo is finite.
    half_game = 0.5 / len(games)
    clamped_share = min(max(share, half_game), 1 - half_game)
    return {
        "games": len(games),
        "wins": wins,
        "share": share,
        "elo": round(win_rate_to_elo(clamped_share, players), 1),
        "candidate": candidate.identity.sha256,
        "champion": champion.identity.sha256,
        "match": path.stem,
    }


def matchup_progress_report(matchup: MatchupProgress) -> dict[str, object]:
    """The report of an unfinished matchup, which ends when `llr` (the log-likelihood ratio) leaves `low` .. `high`."""
    low, high = matchup.bounds
    return {
        "event": "progress",
        "opponent": matchup.opponent.value,
        "name": matchup.name,
        "games": matchup.games,
        "cap": matchup.cap,
        "wins": matchup.wins,
        "llr": round(matchup.llr, 4),
        "low": round(low, 4),
        "high": round(high, 4),
    }


def matchup_to_dict(matchup: MatchupResult) -> dict[str, object]:
    """The fields of a finished matchup that go into the report."""
    names = ("opponent", "games", "wins", "share", "low", "high", "outcome", "blocks", "match")
    return {"sha256": matchup.agent.sha256, **matchup.model_dump(mode="json", include=set(names))}
