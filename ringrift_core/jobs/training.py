"""The training job: trains a net in a run folder, resuming a run that was interrupted (docs/formats/training.md).

The folder holds `run.json` (settings), `window.json` (the shards it reads), `state.pt` (the last saved state),
`train.jsonl` and `tensorboard/` (losses) and, at the end, `candidate.pth`. Started again with the same spec, a run
continues from its last saved state and ends with the weights that it would have had without the interruption. Under
torchrun each rank takes its part of every batch, and only rank 0 writes files. Steps that DiLoCo helpers make
(diloco_coordinator.py) depend on timing, so such a run does not repeat exactly.
"""

import hashlib
import json
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, nullcontext
from dataclasses import asdict, fields
from datetime import UTC, datetime, timedelta
from math import ceil, isfinite
from time import monotonic

import numpy as np
import torch
import torch.distributed as dist

from ringrift_core.config.net_sizes import NET_VERSION
from ringrift_core.errors import DivergedError, StorageError
from ringrift_core.game import Game
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.ddp.process_group import CollectiveStopVote, broadcast_file, join_process_group, rank_device
from ringrift_core.jobs.ddp.step_rate import StepRateReporter
from ringrift_core.jobs.diloco_coordinator import DilocoCoordinator
from ringrift_core.jobs.runtime.lifecycle import EmitReport
from ringrift_core.jobs.spec import TrainingSpec
from ringrift_core.nn.autotune.speed_measurement import TunedSettings
from ringrift_core.nn.formats.checkpoint import Checkpoint, load_checkpoint, round_to_bfloat16, save_checkpoint
from ringrift_core.nn.formats.checkpoint_metadata import CheckpointMetadata
from ringrift_core.nn.net import Net
from ringrift_core.nn.net_cost import ROUNDED_WEIGHTS_MIN, count_parameters
from ringrift_core.nn.overflow_check import require_finite_outputs
from ringrift_core.nn.weight_transfer import grow_net, upgrade_net_version
from ringrift_core.registry import ModelRegistry
from ringrift_core.storage import exists, fsync_folder, make_folder, read_bounded, remove_temporary_files, write_atomic
from ringrift_core.training.autotune import (
    ThreadTuner,
    TrainingStepBenchmark,
    TuningOptions,
    make_benchmark_source,
    tune_training_settings,
)
from ringrift_core.training.loading.batch_feed import open_batch_feed
from ringrift_core.training.loading.batch_stream import SampleStream, cache_for_device, threads_for_device
from ringrift_core.training.loading.tensors import Batch, BatchTensorBuilder
from ringrift_core.training.losses import Losses
from ringrift_core.training.process_rank import Rank
from ringrift_core.training.replay_window.shard_selector import ShardSelector
from ringrift_core.training.replay_window.window_builder import (
    GeneratedDataTotals,
    ReplayWindow,
    ShardReader,
    build_replay_window,
    read_window,
)
from ringrift_core.training.run_files import run_folder
from ringrift_core.training.run_files.metrics_writer import MetricsWriter
from ringrift_core.training.run_files.state_migration import migrate_trainer_state
from ringrift_core.training.run_files.train_state import TrainState, read_train_state, write_train_state
from ringrift_core.training.sample_reuse import ShardDraws, plan_training_steps, spent_sample_budget
from ringrift_core.training.stages import count_checkpoint_draws
from ringrift_core.training.trainer import Trainer, TrainerSettings

LOG_EVERY = 50  # steps between two lines of the metrics file
VALIDATION_BATCH = 256
# A window with this many samples, plus this many batches, is not loaded in advance to check that it fills a batch.
AMPLE_SAMPLES = 20_000
AMPLE_BATCHES = 8
REPORT_EVERY_S = 1.0
ELAPSED_MIN_S = 1e-3  # lower limit on the time that a rate is divided by


def run_training(spec: TrainingSpec, emit: EmitReport, stopped: Callable[[], bool]) -> None:
    """Run the job to its end or until `stopped()`; `emit` gets window, progress, saved and done reports."""
    with join_process_group(spec) as rank:
        train_on_rank(spec, rank, emit, stopped)


def train_on_rank(
    spec: TrainingSpec, rank: Rank, emit: EmitReport, stopped: Callable[[], bool], given: ReplayWindow | None = None
) -> None:
    """Do this rank's part of a run; if a window is `given`, a new run learns from it instead of the newest games."""
    with run_folder.lock_run_folder(spec.out) if rank.is_main else nullcontext():
        run = TrainingSession(spec, rank, emit, given)
        run.prepare()
        run.train_to_end(stopped)


class TrainingSession:
    """One rank's part of a training run.

    The constructor builds the net and commits the window, or reads the one committed before. Then call `prepare` and
    `train_to_end`.
    """

    def __init__(self, spec: TrainingSpec, rank: Rank, emit: EmitReport, given: ReplayWindow | None = None) -> None:
        self._spec = spec
        self._rank = rank
        self._emit = emit
        self._key = ConfigKey.parse(spec.game)
        self._device = rank_device(spec)
        self._cores = max(1, spec.threads // rank.local_rank.world_size)
        self._store = ShardReader(spec.data)
        self._cache = cache_for_device(self._device.type)  # all streams of the run share it
        self._parent = None if spec.parent is None else load_checkpoint(spec.parent, self._key)
        self._net = self._build_initial_net()
        self._window = self._load_or_create_window(given)

    def prepare(self) -> None:
        """Prepare the run, and load the last saved state if its folder has one."""
        spec = self._spec
        rank = self._rank
        self._identity = self._write_or_check_run_json()
        self._steps = self._plan_steps(self._window)
        settings = TrainerSettings(steps=self._steps, ema=spec.ema, **spec.hyperparameters)
        self._stream = self._make_sample_stream(self._window)
        self._builder = BatchTensorBuilder(self._key, self._device)

        tuned = self._tune_precision_threads()
        alone_on_cores = rank.world_size == 1 and self._device.type == "cpu"
        # Our fp32 kernels gain from every core, and the cached measurement may date from a time when cores were busy.
        first_threads = self._cores if alone_on_cores and tuned.precision == "fp32" else tuned.threads
        self._threads = ThreadTuner(first_threads, self._cores if alone_on_cores else 1)
        self.trainer = Trainer(
            self._net,
            settings,
            self._device,
            bf16=tuned.precision == "bf16",
            fp16=tuned.precision == "fp16",
            distributed=rank.world_size > 1,
            loss_weight=rank.loss_weight(spec.batch),
        )

        # Machines without a shared disk get the saved state from the first rank.
        if rank.local is not None:
            broadcast_file(spec.out / run_folder.STATE_FILE, rank)
        if exists(spec.out / run_folder.STATE_FILE):
            self._load_state()

    def check_resumable(self) -> None:
        """Raise StorageError unless this run can continue from the state in its folder. No shards are needed."""
        self._identity = self._write_or_check_run_json()
        self._steps = self._plan_steps(self._window)
        self._stream = self._make_sample_stream(self._window)
        self.trainer = Trainer(self._net, TrainerSettings(steps=self._steps), self._device)
        self._load_state()
        if self.trainer.step_number > self._steps or not self.trainer.has_finite_weights():
            raise StorageError("not a resumable training state", path=self._spec.out / run_folder.STATE_FILE)

    def _tune_precision_threads(self) -> TunedSettings:
        """Find the fastest precision and number of threads on this machine.

        One rank per machine measures. The others wait at the barrier, and then read its result from the run's folder.
        """
        spec = self._spec
        rank = self._rank.local_rank
        if not rank.is_main:
            self._barrier()
        sample_source = make_benchmark_source(self._make_sample_stream(self._window), self._builder)
        rank_batch = spec.batch // rank.world_size
        benchmark = TrainingStepBenchmark(self._net, self._device, rank_batch, sample_source)
        threads = self._cores if self._device.type == "cpu" else 1  # with a GPU, cores replay the window
        tuned = tune_training_settings(
            benchmark, TuningOptions(spec.precision, threads), spec.out / run_folder.TUNED_FILE
        )
        if rank.is_main:
            self._barrier()
        return tuned

    def train_to_end(self, stopped: Callable[[], bool]) -> None:
        """Make the remaining steps, then write the candidate."""
        out = self._spec.out
        if self.trainer.step_number >= self._steps and (out / run_folder.CANDIDATE_FILE).exists():
            # An earlier attempt has finished the run, so only its report is repeated.
            candidate = load_checkpoint(out / run_folder.CANDIDATE_FILE, self._key)
            self._register_candidate(candidate.head, candidate.net.arch.name, candidate.sha256)
            return

        metrics = MetricsWriter(out, self.trainer.step_number) if self._rank.is_main else None
        try:
            with self.open_batches() as batches:
                is_finished = self._run_steps(batches, metrics, stopped)
            if is_finished:
                self._save_candidate(metrics)
        finally:
            if metrics is not None:
                metrics.close()

    def open_batches(self) -> AbstractContextManager[Iterator[Batch]]:
        """Provide this rank's batches from the stream's cursor on."""
        return open_batch_feed(self._stream, self._builder, self._rank, self.trainer.step_number)

    def _run_steps(self, batches: Iterator[Batch], metrics: MetricsWriter | None, stopped: Callable[[], bool]) -> bool:
        """Make the remaining steps. Return True when all are made, or False if the run was stopped first."""
        trainer = self.trainer
        vote = CollectiveStopVote(self._rank)
        save_every = self._spec.save_every
        pending_losses: list[Losses] = []  # the losses since the last log line
        reported_at = monotonic()
        reported_step = trainer.step_number
        logged_at = reported_at
        logged_step = reported_step

        self.report("device", device=trainer.device_name)
        rounds_folder = self._spec.rounds
        diloco = None if rounds_folder is None else DilocoCoordinator(rounds_folder, trainer, self._rank, self.report)
        speed_reporter = None if self._spec.group is None else StepRateReporter(self.report)

        while trainer.step_number < self._steps:
            previous_step = trainer.step_number
            pending_losses.append(trainer.step(*next(batches)))
            self._threads.after_step()
            if diloco is not None:
                diloco.after_step()
            step = trainer.step_number
            if speed_reporter is not None:
                speed_reporter.after_step(self._steps - step)

            # A DiLoCo round adds many steps at once, so check whether a multiple was passed, not whether it was hit.
            should_stop = vote(stopped())
            should_save = should_stop or step // save_every > previous_step // save_every or step == self._steps
            if should_save or step // LOG_EVERY > previous_step // LOG_EVERY:
                means = self._mean_losses(pending_losses)  # raises on divergence, so such a state is never saved
                pending_losses = []
                if metrics is not None:
                    self._log_losses(metrics, means, step - logged_step, monotonic() - logged_at)
                logged_at = monotonic()
                logged_step = step
                if monotonic() - reported_at >= REPORT_EVERY_S:
                    samples_per_s = (step - reported_step) * self._spec.batch / (monotonic() - reported_at)
                    self.report("progress", **means, samples_per_s=round(samples_per_s, 1))
                    reported_at = monotonic()
                    reported_step = step

            if should_save:
                self._save_state()
            if should_stop:
                self.report("stopped")
                return False
        vote.wait_for_result()
        return True

    def _log_losses(self, metrics: MetricsWriter, means: dict[str, float], steps: int, elapsed_s: float) -> None:
        """Write the mean losses and the speed of the latest `steps` steps to the metrics file."""
        numbers = {
            "learning_rate": self.trainer.learning_rate,
            "epoch": self._stream.cursor.epoch,
            "rows_per_s": steps * self._spec.batch / max(elapsed_s, ELAPSED_MIN_S),
        }
        metrics.write(self.trainer.step_number, "train", means | numbers, datetime.now(UTC).timestamp())

    def _save_candidate(self, metrics: MetricsWriter | None) -> None:
        """Validate the averaged weights, save them as the candidate, and report it."""
        if not self._rank.is_main:
            return

        # Round first, so that the validation measures the weights that are published.
        if count_parameters(self._spec.game, self._net.arch.name) >= ROUNDED_WEIGHTS_MIN:
            round_to_bfloat16(self.trainer.average)
        validation = self._validation_losses()
        self._raise_if_diverged(validation)
        assert metrics is not None
        if validation:
            metrics.write(self._steps, "validation", validation)

        net = self.trainer.average
        metadata = self._candidate_metadata(validation)
        sha256 = save_checkpoint(self._spec.out / run_folder.CANDIDATE_FILE, net, metadata)
        self._register_candidate(metadata, net.arch.name, sha256)

    def _register_candidate(self, metadata: CheckpointMetadata, arch: str, sha256: str) -> None:
        if not self._rank.is_main:
            return
        path = self._spec.out / run_folder.CANDIDATE_FILE
        if self._spec.registry is not None:
            ModelRegistry(self._spec.registry).register(path, datetime.now(UTC))
        self.report(
            "done",
            candidate=str(path),
            sha256=sha256,
            size_bytes=path.stat().st_size,
            arch=arch,
            version=metadata.version,
            rows=metadata.data.get("rows"),
            evaluations=metadata.data.get("evaluations"),
            samples_total=metadata.train.get("samples_total"),
            validation=metadata.train.get("validation"),
        )

    def _validation_losses(self) -> dict[str, float]:
        """The losses of the averaged weights on games that are never trained on, without symmetries."""
        samples = self._stream.validation_samples()
        if not len(samples):
            return {}
        no_symmetries = np.zeros(len(samples), np.int64)
        means = dict.fromkeys((field.name for field in fields(Losses)), 0.0)
        batch_count = ceil(len(samples) / VALIDATION_BATCH)
        for indices in np.array_split(np.arange(len(samples)), batch_count):
            tensors = self._builder.build_tensors(samples.select(indices), no_symmetries[indices])
            for name, value in losses_to_dict(self.trainer.validation_losses(*tensors)).items():
                means[name] += float(value) * len(indices) / len(samples)
        return means

    def _mean_losses(self, pending: list[Losses]) -> dict[str, float]:
        """Average the losses of some steps over all ranks. Raises DivergedError if a loss or weight is not finite."""
        by_step = torch.stack([torch.stack(tuple(losses_to_dict(losses).values())) for losses in pending])
        sums = by_step.mean(0)
        if self._rank.world_size > 1:
            dist.all_reduce(sums)
            sums /= self._rank.world_size
        means = dict(zip(losses_to_dict(pending[0]), sums.tolist(), strict=True))
        self._raise_if_diverged(means)
        return means

    def _raise_if_diverged(self, losses: dict[str, float]) -> None:
        if all(map(isfinite, losses.values())) and self.trainer.has_finite_weights():
            return

        has_state = (self._spec.out / run_folder.STATE_FILE).exists()
        saved = "the last good state is saved" if has_state else "no state was saved"
        advice = "start again with a lower learning rate, and check the training data (`ringrift shards check`)"
        if self._spec.parent is not None:
            try:  # reload the parent, because training has changed its weights in memory
                require_finite_outputs(self._spec.parent, load_checkpoint(self._spec.parent).net)
            except StorageError as error:
                advice = f"check the parent: {error}"
        raise DivergedError(f"the loss became NaN or infinite at step {self.trainer.step_number}; {saved}: {advice}")

    # ---- files ----

    def _load_or_create_window(self, given: ReplayWindow | None) -> ReplayWindow:
        """Return the window in the run's folder. For a new run, the first rank builds and writes it."""
        path = self._spec.out / run_folder.WINDOW_FILE
        if self._rank.is_main and not exists(self._spec.out / run_folder.RUN_FILE):
            hours = self._spec.max_age_hours
            selector = ShardSelector.from_run(self._spec)
            age_max = timedelta(hours=hours) if hours > 0 else None
            past = parent_data_totals(self._parent)
            cores = self._spec.threads
            now = datetime.now(UTC)
            window = given or build_replay_window(self._store, self._key, now, age_max, selector, past, cores)

            # Both calls raise if there are too few samples, before anything is written.
            self._plan_steps(window)
            if window.distinct_sample_estimate < AMPLE_SAMPLES + AMPLE_BATCHES * self._spec.batch:
                next(self._make_sample_stream(window).batches())
            make_folder(self._spec.out)
            write_atomic(path, window.to_json())

        self._barrier()
        window = read_window(path)
        if window.config_key != str(self._key) or window.rules_digest != Game.RULES_DIGEST:
            raise StorageError(
                f"this run's training data is for a different game or different rules (its game is "
                f"{window.config_key}); choose another folder",
                path=path,
            )
        self.report(
            "window",
            sha256=window.sha256,
            shards=len(window.shards),
            rows=window.sample_count,
            rows_total=window.rows_total,
            spent_draws=self._spent_draws(window),
            refused=[shard.model_dump() for shard in window.refused],
        )
        return window

    def _plan_steps(self, window: ReplayWindow) -> int:
        """Return the number of steps of the run. Raises PreconditionError if there are too few samples."""
        return plan_training_steps(
            rows_total=self._samples_generated(window),
            window=window.sample_count,
            samples_before=self._spent_draws(window),
            batch=self._spec.batch,
            passes=self._spec.passes,
            wanted=self._spec.steps,
        )

    def _spent_draws(self, window: ReplayWindow) -> int:
        """How many samples the parent and its ancestors have drawn from this run's data."""
        if window.spent_draws is not None:
            return window.spent_draws
        draws = lineage_samples_trained(self._parent)
        return spent_sample_budget(draws, self._samples_generated(window), self._spec.passes)

    def _samples_generated(self, window: ReplayWindow) -> int:
        """How many samples were ever generated, deleted ones included."""
        return max(self._spec.rows_made, window.rows_total)

    def _make_sample_stream(self, window: ReplayWindow) -> SampleStream:
        spec = self._spec
        threads = threads_for_device(self._device.type, self._cores)
        return SampleStream(
            self._store, window, spec.batch, spec.seed, spec.root_share, threads=threads, cache=self._cache
        )

    def _write_or_check_run_json(self) -> str:
        """Write `run.json` unless it exists, and return its digest.

        Raises StorageError if the existing file describes a different run.
        """
        settings = self._spec.model_dump(mode="json", exclude=set(run_folder.CHANGEABLE_FIELDS))
        settings["net_version"] = NET_VERSION
        fields = {
            "form": "ringrift.run/1",
            "spec": settings,
            "parent": None if self._parent is None else self._parent.sha256,
            "window": self._window.sha256,
        }
        path = self._spec.out / run_folder.RUN_FILE
        content = (json.dumps(fields, indent=1) + "\n").encode()

        if self._rank.is_main and not path.exists():
            write_atomic(path, content)
            fsync_folder(path.parent)
        self._barrier()

        stored = read_bounded(path, run_folder.RUN_BYTES_MAX)
        if run_folder.parse_immutable_settings(stored) != run_folder.parse_immutable_settings(content):
            raise StorageError(
                "the run in this folder has different settings, a different parent or a different data "
                "window; continue with the command that started it, or choose another folder",
                path=path,
            )
        if self._rank.is_main:
            remove_temporary_files(path.parent)
        return hashlib.sha256(stored).hexdigest()

    def _save_state(self) -> None:
        if self._rank.is_main:
            state = TrainState(self._identity, self._stream.cursor, self.trainer.state_dict())
            write_train_state(self._spec.out / run_folder.STATE_FILE, state)
            run_folder.write_saved_step(self._spec.out, self.trainer.step_number)
            self.report("saved")

    def _load_state(self) -> None:
        path = self._spec.out / run_folder.STATE_FILE
        state = read_train_state(path)
        if self._rank.is_main and state.run != self._identity:
            raise StorageError(f"{path} belongs to another run; choose another folder")
        try:
            self.trainer.load_state_dict(migrate_trainer_state(state.trainer, self.trainer))
        except (LookupError, RuntimeError, ValueError, TypeError, AttributeError) as error:
            reason = str(error).splitlines()[0] if str(error) else type(error).__name__
            raise StorageError(
                f"{path} does not match the net being trained, so the run cannot resume: {reason}"
            ) from error
        self._stream.cursor = state.cursor
        self.report("resumed")

    def _build_initial_net(self) -> Net:
        """Return the parent's net in the spec's size and the newest version, or a new net if there is no parent.

        New weights come from the run's seed, so they are the same on all ranks and after a restart.
        """
        size = self._spec.size
        parent = self._parent
        with torch.random.fork_rng(devices=[]):
            torch.manual_seed(self._spec.seed)
            if parent is None:
                return Net(self._key, size or "")
            net = upgrade_net_version(parent.net, NET_VERSION)
            return net if size is None else grow_net(net, size)

    def _candidate_metadata(self, validation: dict[str, float]) -> CheckpointMetadata:
        spec = self._spec
        window = self._window
        parent = self._parent
        samples = self._steps * spec.batch
        shard_draws = parent_data_totals(parent).draws or ShardDraws()
        shard_draws = shard_draws.add_run(samples, {shard.stem: shard.samples for shard in window.shards})
        earlier_draws = 0 if parent is None else count_checkpoint_draws(self._key, parent.sha256, parent.head)
        return CheckpointMetadata(
            version=1 if parent is None else parent.head.version + 1,
            trained_at=datetime.now(UTC).isoformat(timespec="seconds"),
            parent=None if parent is None else parent.sha256,
            data={
                "window": window.sha256,
                "shards": len(window.shards),
                "rows": window.sample_count,
                "games": window.game_count,
                "rows_total": window.rows_total,
                "games_total": window.games_total,
                "evaluations": window.evaluations_total,
                "newest_at": window.newest_at.isoformat(),
                "shard_draws": asdict(shard_draws),
            },
            train={
                "steps": self._steps,
                "samples": samples,
                "samples_total": self._spent_draws(window) + samples,
                "draws": earlier_draws + samples,
                **{name: getattr(spec, name) for name in ("batch", "learning_rate", "ema", "seed", "root_share")},
                "validation": validation,
            },
        )

    def _barrier(self) -> None:
        if self._rank.world_size > 1:
            dist.barrier()

    def report(self, event: str, **values: object) -> None:
        """Emit a report with the step of the run, on the first rank of each machine only."""
        if self._rank.local_rank.is_main:
            position = {} if event == "window" else {"step": self.trainer.step_number, "steps": self._steps}
            self._emit({"event": event, **position, **values})


def lineage_samples_trained(parent: Checkpoint | None) -> int:
    """The number of samples on which a net and its ancestors were trained."""
    return 0 if parent is None else get_count_field(parent.head.train, "samples_total")


def parent_data_totals(parent: Checkpoint | None) -> GeneratedDataTotals:
    """The totals of the data that had been generated when a net was trained."""
    if parent is None:
        return GeneratedDataTotals()
    data = parent.head.data
    return GeneratedDataTotals(
        samples=get_count_field(data, "rows_total"),
        evaluations=get_count_field(data, "evaluations"),
        draws=ShardDraws.parse(data.get("shard_draws")),
    )


def get_count_field(fields: Mapping[str, object], name: str) -> int:
    """Return a count from a checkpoint's metadata. Return 0 if it is missing."""
    value = fields.get(name)
    return max(0, value) if type(value) is int else 0


def losses_to_dict(losses: Losses) -> dict[str, torch.Tensor]:
    """The losses by name."""
    return {field.name: getattr(losses, field.name) for field in fields(Losses)}
