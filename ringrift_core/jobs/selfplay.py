"""The selfplay job: plays games and writes the finished ones to a shard every 30 seconds or 256 games.

In an empty folder the first shard comes after a second. A stopped job leaves its unfinished games to the next one, or
with `drain` finishes them. A killed job loses them, those of the last 30 seconds and those that wait for the disk,
never part of a shard. With `deterministic` only the number of games decides when a shard is written, so the same spec
gives the same shards on the same kind of CPU.

A node's job continues its games with the next net of the configuration (runtime/net_reloader.py). With a
`spool` the shards of all jobs of a machine are packed into larger ones (selfplay/spool.py).
"""

import itertools
import logging
import platform
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import asdict
from datetime import UTC, datetime
from pathlib import Path
from time import monotonic

from ringrift_core.config.environment import allow_all_gpu_queues
from ringrift_core.errors import InvariantError, StorageError
from ringrift_core.game.board import Board
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.runtime.device_reporter import DeviceReporter
from ringrift_core.jobs.runtime.lifecycle import EmitReport, is_stdout_closed
from ringrift_core.jobs.runtime.net_reloader import NetReloader
from ringrift_core.jobs.runtime.recording import open_game_recorder
from ringrift_core.jobs.runtime.shard_writer import ShardWriter
from ringrift_core.jobs.spec import SelfplaySpec
from ringrift_core.players.factory import NamedEvaluator, load_evaluator
from ringrift_core.players.names import NET_FREE_DIGESTS
from ringrift_core.records.seat_info import SeatInfo
from ringrift_core.search.gumbel import GumbelSettings
from ringrift_core.search.settings import selfplay_search_settings
from ringrift_core.selfplay.concurrency import ConcurrentGameLimit, positions_per_game
from ringrift_core.selfplay.game_loop import Selfplay, SelfplaySettings
from ringrift_core.selfplay.shard_manifest import SAMPLES_MAX, ShardHeader, ShardPlayer
from ringrift_core.selfplay.slots.runner import SlotRunner, ThreadRunner
from ringrift_core.selfplay.unfinished_games import claim_unfinished, write_unfinished
from ringrift_core.system.boot_clock import JumpProofClock
from ringrift_core.system.worker_threads import map_in_threads

REPORT_EVERY_S = 1.0
UNFINISHED_FILE_SIZE = 1 << 26  # games times squared cells in one file, which the size of their records follows
UNFINISHED_SAMPLES_PER_CELL = 2  # more than the mean of the games in play, which are half played
SAVING_THREADS_MAX = 4  # each holds the records of one file, which take up to 500 MB

logger = logging.getLogger(__name__)


def run_selfplay(spec: SelfplaySpec, emit: EmitReport, stopped: Callable[[], bool]) -> None:
    """Run the job until its games are played or `stopped()`; `emit` gets device, progress, shard and done reports."""
    allow_all_gpu_queues()
    key = ConfigKey.parse(spec.game)
    reloader = NetReloader(spec, key)
    models = _load_models(spec, key, reloader.model)
    by_net = models[0].sha256 not in NET_FREE_DIGESTS
    settings = selfplay_settings(spec, by_net=by_net, on_gpu=models[0].on_gpu)
    unfinished_dir = spec.unfinished if by_net else None  # nets do not continue games of the built-in players
    runner = create_runner(spec, models, settings, stopped)
    slots = len(runner.status)
    seats = [build_seat_info(model, spec) for model in models]
    reporter = DeviceReporter(stopped, emit, models, may_compile=spec.may_compile)

    with open_game_recorder(spec, seats) as recorder:
        evaluators = [model.evaluator for model in models]
        selfplay = Selfplay(key, evaluators, settings, slots=slots, seed=spec.seed, watch=recorder, runner=runner)
        may_tune = by_net and not spec.slots and not spec.deterministic and isinstance(runner, ThreadRunner)
        tuner = make_concurrency_tuner(spec, models[0], settings, slots) if may_tune else None
        if tuner is not None:
            selfplay.playing_max = tuner.count
        headers = ShardHeaders(spec, models, settings, selfplay)
        if unfinished_dir is not None:
            _resume_unfinished_games(unfinished_dir, selfplay, headers.build())

        with closing(ShardWriter(spec, headers.take, emit)) as writer:
            reported_at = monotonic()
            stop = StopHandler(spec, writer, emit)
            for games in selfplay.play_records(stop.game_numbers()):
                writer.add(games)
                if monotonic() - reported_at >= REPORT_EVERY_S:
                    reported_at = monotonic()
                    if tuner is not None:
                        selfplay.playing_max = tuner.recompute_limit(monotonic(), selfplay.search.counters.evaluated)
                    state = {"slots": selfplay.playing_max, "search_on": runner.DEVICE}
                    emit(build_totals_report("progress", selfplay, writer) | state)
                    writer.pack_spool_if_due()
                    if (model := reloader.reload_if_changed(models[0])) is not None:
                        writer.flush()  # finished games are credited to the old net
                        if model.evaluator is not models[0].evaluator:
                            reporter = DeviceReporter(stopped, emit, [model, *models[1:]], may_compile=spec.may_compile)
                        models[0] = model  # the headers share this list
                        seats[0] = build_seat_info(model, spec)  # and the recorder shares this one
                        selfplay.change([player.evaluator for player in models])
                        emit({"event": "net", "model": model.sha256})
                if reporter() and stop.must_end_now():  # `reporter` may compile and time the net
                    break

            writer.flush()
            if unfinished_dir is not None:
                runner.wait()
                _save_unfinished_games(unfinished_dir, selfplay, slots, headers.build(), spec.threads)
    emit(build_totals_report("done", selfplay, writer))


class StopHandler:
    """Decides how a job ends once it is stopped. Dropping the games in play would keep mostly the short ones."""

    def __init__(self, spec: SelfplaySpec, writer: ShardWriter, emit: EmitReport) -> None:
        self._spec = spec
        self._writer = writer
        self._emit = emit
        self._is_draining = False

    def game_numbers(self) -> Iterator[int]:
        """Return the numbers of the games to start, which run out when the job begins to drain."""
        return itertools.takewhile(lambda _: not self._is_draining, game_numbers(self._spec))

    def must_end_now(self) -> bool:
        """Call this after each tick of a stopped job. Returns False while the games in play are being finished."""
        if not self._spec.drain or is_stdout_closed():
            return True
        if not self._is_draining:
            self._is_draining = True
            self._writer.flush()  # whoever has stopped the job may kill it soon
            self._emit({"event": "draining"})
        return False


def _load_models(spec: SelfplaySpec, key: ConfigKey, learner: str) -> list[NamedEvaluator]:
    """Load the table of players: the learner, then its opponents."""
    names = [learner, *(opponent.model for opponent in spec.opponents)]
    return [load_evaluator(name, key, device=spec.device, deterministic=spec.deterministic) for name in names]


def create_runner(
    spec: SelfplaySpec, models: list[NamedEvaluator], settings: SelfplaySettings, beat: Callable[[], bool]
) -> SlotRunner:
    """Choose where the job searches, and the most games that it plays at once: on a CPU, one batch of the learner."""
    key = ConfigKey.parse(spec.game)
    slots_max = min(filter(None, (spec.slots or spec.slots_max, spec.games)), default=None)
    if spec.deterministic or not models[0].on_gpu:
        slots = spec.slots or models[0].batch
        return ThreadRunner(key, settings, min(slots, slots_max or slots), 1 if spec.deterministic else spec.threads)

    from ringrift_core.nn.autotune.compilation import background_heartbeat  # noqa: PLC0415 - imports torch
    from ringrift_core.selfplay.slots import placement  # noqa: PLC0415

    resources = placement.SearchResources(spec.threads, slots_max, are_slots_fixed=bool(spec.slots))
    with background_heartbeat(beat):
        return placement.choose_runner(key, [model.evaluator for model in models], settings, resources)


def _resume_unfinished_games(folder: Path, selfplay: Selfplay, header: ShardHeader) -> None:
    """Resume games until the job has as many as it wants to play. Those without a slot stay for another job."""
    players = [player.sha256 for player in header.players]
    wanted = selfplay.playing_max
    while wanted > 0:
        games = claim_unfinished(folder, header.config_key, players, datetime.now(UTC).timestamp())
        if games is None:
            return
        resumed = min(len(games.counts), selfplay.free_slots)
        try:
            selfplay.resume(games)
            wanted -= resumed
            write_unfinished(folder, games.slice_games(resumed, len(games.counts)), header)
        except StorageError as error:
            logger.warning("dropping unfinished games: %s", error)


def _save_unfinished_games(folder: Path, selfplay: Selfplay, slots: int, header: ShardHeader, threads: int) -> None:
    """Write several files at once: on a large board, one core needs about as long as a stopped job is given."""
    cells = Board.of(header.config_key.board_type).cell_count
    games_per_file = min(UNFINISHED_FILE_SIZE // cells**2, SAMPLES_MAX // (UNFINISHED_SAMPLES_PER_CELL * cells))

    def save_file(first: int) -> None:
        write_unfinished(folder, selfplay.unfinished(slice(first, first + games_per_file)).columns, header)

    try:
        map_in_threads(save_file, range(0, slots, games_per_file), min(threads, SAVING_THREADS_MAX))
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
    return ConcurrentGameLimit(
        slots, positions, on_gpu=player.on_gpu, threads=spec.threads, memory_bytes_max=spec.memory_bytes_max
    )


def selfplay_settings(spec: SelfplaySpec, *, by_net: bool, on_gpu: bool = False) -> SelfplaySettings:
    """Build the selfplay settings from a spec. The flags say whether a net evaluates the positions, and where."""
    cheap_sims, full_share = spec.playout_cap
    version = spec.search_version
    sims = spec.sims
    search = selfplay_search_settings(version, sims, spec.target_weight, on_gpu=on_gpu) if by_net else GumbelSettings()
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


def build_totals_report(event: str, selfplay: Selfplay, writer: ShardWriter) -> dict[str, object]:
    """A report of the work so far, in totals since the start."""
    tally = {name: value for name, value in asdict(selfplay.tally).items() if not name.startswith("batch")}
    counters = selfplay.search.counters
    return {
        "event": event,
        **tally,
        "judged": counters.evaluated,
        "cached": counters.cached,
        "forced": counters.forced,
        "batch_fill": round(selfplay.tally.batch_fill_ratio, 4),
        "shards": writer.shards,
        "written_games": writer.games,
        "written_samples": writer.samples,
        "written_bytes": writer.size_bytes,
    }


class ShardHeaders:
    """Makes the headers of a job's shards, which record their origin."""

    def __init__(
        self, spec: SelfplaySpec, players: list[NamedEvaluator], settings: SelfplaySettings, selfplay: Selfplay
    ) -> None:
        """It keeps the list `players`, so flush the writer before changing that list."""
        self._spec = spec
        self._players = players
        self._search = settings.to_record()
        self._selfplay = selfplay
        self._evaluations = 0  # evaluations already counted in shards
        self._clock = JumpProofClock()

    def build(self) -> ShardHeader:
        """The header that the next shard would get."""
        key = ConfigKey.parse(self._spec.game)
        return ShardHeader(
            config_key=key,
            swap=key.players == 2,
            players=tuple(ShardPlayer(player.name, player.sha256) for player in self._players),
            search=self._search,
            seed=self._spec.seed,
            host=platform.node(),
            created_at=self._clock.now(),
            evaluations=self._selfplay.search.counters.evaluated - self._evaluations,
        )

    def take(self) -> ShardHeader:
        """Return the header of the next shard, which is credited with the evaluations since the previous one."""
        header = self.build()
        self._evaluations += header.evaluations
        return header
