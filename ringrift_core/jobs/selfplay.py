"""The selfplay job: plays games and writes the finished ones to a shard every 30 seconds or 256 games.

In an empty folder the first shard comes after a second. A stopped job leaves its unfinished games to the next one; a
killed job loses them and those of the last 30 seconds, never part of a shard. With `deterministic` only the number of
games decides when a shard is written, so the same spec gives the same shards on the same kind of CPU.

A node's job continues its games with the next net of the configuration (runtime/net_reloader.py). With a
`spool` the shards of all jobs of a machine are packed into larger ones (selfplay/spool.py).
"""

import itertools
import logging
import platform
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from dataclasses import asdict
from datetime import UTC, datetime
from pathlib import Path
from time import monotonic

from ringrift_core.errors import InvariantError, RulesError, StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.runtime.device_reporter import DeviceReporter
from ringrift_core.jobs.runtime.gpu_priority import SelfplayPauser
from ringrift_core.jobs.runtime.lifecycle import EmitReport
from ringrift_core.jobs.runtime.net_reloader import NetReloader
from ringrift_core.jobs.runtime.recording import open_game_recorder
from ringrift_core.jobs.spec import SelfplaySpec
from ringrift_core.play.schemas import SeatInfo
from ringrift_core.players.factory import NamedEvaluator, load_evaluator
from ringrift_core.players.names import NET_FREE_DIGESTS
from ringrift_core.search.gumbel import GumbelSettings
from ringrift_core.search.settings import selfplay_search_settings
from ringrift_core.selfplay.concurrency import ConcurrentGameLimit, positions_per_game
from ringrift_core.selfplay.game_loop import Selfplay, SelfplaySettings
from ringrift_core.selfplay.played_game import PlayedGame
from ringrift_core.selfplay.shard_io import read_manifest, write_shard
from ringrift_core.selfplay.shard_manifest import ShardHeader, ShardPlayer
from ringrift_core.selfplay.spool import PACK_S, lock_spool, pack_spool
from ringrift_core.selfplay.unfinished_games import claim_unfinished, write_unfinished
from ringrift_core.system.boot_clock import JumpProofClock

GAMES_PER_SHARD = 256
FIRST_SHARD_AGE_S = 1.0  # an empty folder gets its first shard this early, so that a new user soon sees games
REPORT_EVERY_S = 1.0

logger = logging.getLogger(__name__)


def run_selfplay(spec: SelfplaySpec, emit: EmitReport, stopped: Callable[[], bool]) -> None:
    """Run the job until its games are played or `stopped()`; `emit` gets device, progress, shard and done reports."""
    key = ConfigKey.parse(spec.game)
    reloader = NetReloader(spec, key)
    models = _load_models(spec, key, reloader.model)
    by_net = models[0].sha256 not in NET_FREE_DIGESTS
    settings = selfplay_settings(spec, by_net=by_net)
    unfinished_dir = spec.unfinished if by_net else None  # nets do not continue games of the built-in players
    slots = _count_slots(spec, models[0])
    seats = [build_seat_info(model, spec) for model in models]
    reporter = DeviceReporter(stopped, emit, models, may_compile=spec.may_compile)

    with open_game_recorder(spec, seats) as recorder:
        evaluators = [model.evaluator for model in models]
        selfplay = Selfplay(key, evaluators, settings, slots=slots, seed=spec.seed, watch=recorder)
        may_tune = by_net and not spec.slots and not spec.deterministic
        tuner = make_concurrency_tuner(spec, models[0], settings, slots) if may_tune else None
        if tuner is not None:
            selfplay.playing_max = tuner.count
        writer = ShardWriter(spec, key, models, settings, selfplay, emit)
        if unfinished_dir is not None:
            _resume_unfinished_games(unfinished_dir, key, models, selfplay)

        reported_at = monotonic()
        pauser = SelfplayPauser()
        ticks = selfplay.play(game_numbers(spec))
        # Do not assign the pauser's generator to a variable: leaving the loop must close it, to free its GPU slot.
        for games in pauser.iter_ticks_with_pauses(ticks) if models[0].on_gpu else ticks:
            writer.add(games)
            if monotonic() - reported_at >= REPORT_EVERY_S:
                reported_at = monotonic()
                if tuner is not None:
                    counters = selfplay.search.counters
                    selfplay.playing_max = tuner.recompute_limit(pauser.unpaused_time_s(), counters.evaluated)
                state = {"paused": pauser.is_paused, "slots": selfplay.playing_max}
                emit(build_totals_report("progress", selfplay, writer) | state)
                writer.pack_spool_if_due()
                if (model := reloader.reload_if_changed(models[0])) is not None:
                    writer.flush()  # finished games are credited to the old net
                    if model.evaluator is not models[0].evaluator:
                        reporter = DeviceReporter(stopped, emit, [model, *models[1:]], may_compile=spec.may_compile)
                    models[0] = model  # the writer shares this list
                    seats[0] = build_seat_info(model, spec)  # and the recorder shares this one
                    selfplay.change([player.evaluator for player in models])
                    emit({"event": "net", "model": model.sha256})
            should_stop = stopped() if pauser.is_paused else reporter()  # `reporter` may compile and time the net
            if should_stop:
                break

    writer.flush()
    writer.pack_spool_if_due(force=True)
    if unfinished_dir is not None:
        _save_unfinished_games(unfinished_dir, selfplay, writer)
    emit(build_totals_report("done", selfplay, writer))


def _load_models(spec: SelfplaySpec, key: ConfigKey, learner: str) -> list[NamedEvaluator]:
    """Load the table of players: the learner, then its opponents."""
    names = [learner, *(opponent.model for opponent in spec.opponents)]
    return [load_evaluator(name, key, device=spec.device, deterministic=spec.deterministic) for name in names]


def _count_slots(spec: SelfplaySpec, learner: NamedEvaluator) -> int:
    """Return the most games that the job plays at once: by default, one batch of the learner."""
    slots = spec.slots or min(learner.batch, spec.slots_max or learner.batch)
    return min(slots, spec.games) if spec.games else slots


def _resume_unfinished_games(folder: Path, key: ConfigKey, models: list[NamedEvaluator], selfplay: Selfplay) -> None:
    players = [model.sha256 for model in models]
    try:
        selfplay.resume(claim_unfinished(folder, key, players, datetime.now(UTC).timestamp()))
    except RulesError as error:
        logger.warning("dropping unfinished games, because one does not replay: %s", error)


def _save_unfinished_games(folder: Path, selfplay: Selfplay, writer: "ShardWriter") -> None:
    try:
        write_unfinished(folder, selfplay.unfinished(), writer.shard_header())
    except (StorageError, InvariantError) as error:  # the disk is full, or the games exceed one shard
        logger.warning("the unfinished games are lost: %s", error)


def build_seat_info(player: NamedEvaluator, spec: SelfplaySpec) -> SeatInfo:
    """Describe a player for recorded games."""
    return SeatInfo(
        name=player.name, sha256=player.sha256, version=player.version, sims=spec.sims, search=spec.search_version
    )


def make_concurrency_tuner(
    spec: SelfplaySpec, player: NamedEvaluator, settings: SelfplaySettings, slots: int
) -> ConcurrentGameLimit:
    """The controller that decides how many games the job plays at the same time."""
    positions = positions_per_game(ConfigKey.parse(spec.game), settings)
    return ConcurrentGameLimit(slots, positions, on_gpu=player.on_gpu, memory_bytes_max=spec.memory_bytes_max)


def selfplay_settings(spec: SelfplaySpec, *, by_net: bool) -> SelfplaySettings:
    """Build the selfplay settings from a spec. `by_net` says whether a net evaluates the positions."""
    cheap_sims, full_share = spec.playout_cap
    version = spec.search_version
    sims = spec.sims
    search = selfplay_search_settings(version, sims, spec.target_weight) if by_net else GumbelSettings()
    return SelfplaySettings(
        sims=sims,
        cheap_sims=cheap_sims,
        full_share=full_share,
        opening_max=spec.opening_max,
        drawn_decisions=spec.drawn_decisions,
        opponent_shares=tuple(opponent.share for opponent in spec.opponents),
        search=search,
    )


def game_numbers(spec: SelfplaySpec) -> Iterator[int]:
    """Return the numbers of the job's games, without end if `spec.games` is 0."""
    numbers = itertools.count(spec.first, spec.stride)
    return itertools.islice(numbers, spec.games) if spec.games else numbers


def build_totals_report(event: str, selfplay: Selfplay, writer: "ShardWriter") -> dict[str, object]:
    """A report of the work so far, in totals since the start."""
    tally = {name: value for name, value in asdict(selfplay.tally).items() if not name.startswith("batch")}
    return {
        "event": event,
        **tally,
        "judged": selfplay.search.counters.evaluated,
        "cached": selfplay.search.counters.cached,
        "forced": selfplay.search.counters.forced,
        "batch_fill": round(selfplay.tally.batch_fill_ratio, 4),
        "shards": writer.shards,
        "written_games": writer.games,
        "written_samples": writer.samples,
        "written_bytes": writer.size_bytes,
    }


class ShardWriter:
    """Collects finished games and writes them to shards."""

    def __init__(
        self,
        spec: SelfplaySpec,
        key: ConfigKey,
        players: list[NamedEvaluator],
        settings: SelfplaySettings,
        selfplay: Selfplay,
        emit: EmitReport,
    ) -> None:
        """Create the writer. It keeps the list `players`, so call `flush` before changing that list."""
        self._spec = spec
        self._key = key
        self._players = players
        self._search = settings.to_record()
        self._selfplay = selfplay
        self._evaluations = 0  # evaluations already counted in written shards
        self._emit = emit
        self._pending: list[PlayedGame] = []
        self._written_at = monotonic()  # when the last shard was written
        self._clock = JumpProofClock()
        self._age_s = spec.shard_seconds if any(spec.out.glob("*")) else min(FIRST_SHARD_AGE_S, spec.shard_seconds)

        # Totals of the written shards.
        self.shards = 0
        self.games = 0
        self.samples = 0
        self.size_bytes = 0

    def add(self, games: list[PlayedGame]) -> None:
        """Add finished games; writes a shard when it is due."""
        self._pending += games
        while len(self._pending) >= GAMES_PER_SHARD:
            self._write_shard(self._pending[:GAMES_PER_SHARD])
            self._pending = self._pending[GAMES_PER_SHARD:]
        if self._pending and not self._spec.deterministic and monotonic() - self._written_at >= self._age_s:
            self.flush()

    def flush(self) -> None:
        """Write the pending games."""
        if self._pending:
            self._write_shard(self._pending)
            self._pending = []

    def pack_spool_if_due(self, *, force: bool = False) -> None:
        """Pack the spool, if there is one and it is due."""
        if self._spec.spool is not None:
            now = datetime.now(UTC).timestamp()
            interval_s = self._spec.pack_seconds or PACK_S
            for path in pack_spool(self._spec.spool, self._spec.out, now, force=force, interval_s=interval_s):
                self._report_shard(path)

    def shard_header(self) -> ShardHeader:
        """The header of the next shard, which records its origin."""
        return ShardHeader(
            config_key=self._key,
            swap=self._key.players == 2,
            players=tuple(ShardPlayer(player.name, player.sha256) for player in self._players),
            search=self._search,
            seed=self._spec.seed,
            host=platform.node(),
            created_at=self._clock.now(),
            evaluations=self._selfplay.search.counters.evaluated - self._evaluations,
        )

    def _write_shard(self, games: list[PlayedGame]) -> None:
        header = self.shard_header()
        spool = self._spec.spool
        with nullcontext() if spool is None else lock_spool(spool):
            path = write_shard(spool or self._spec.out, games, header)
            manifest = read_manifest(path)

        self._age_s = self._spec.shard_seconds
        self._evaluations += header.evaluations
        self.shards += 1
        self.games += manifest.counts.games
        self.samples += manifest.counts.samples
        self.size_bytes += manifest.blob.size_bytes
        self._written_at = monotonic()
        if spool is None:
            self._report_shard(path)

    def _report_shard(self, path: Path) -> None:
        self._emit({"event": "shard", "name": path.name, **asdict(read_manifest(path).counts)})
