"""A node whose selfplay jobs replay recorded games as fast as a GPU plays: `python -m ... OPTIONS`, as `python -m p2p`.

The first job records the games, in the folder that RINGRIFT_REPLAY names. Jobs write them again and again while the
file GO exists there, and log each shard in WRITTEN. A job makes up for the time that a run took from its node.
The node queues no matches, which would only take cores.
"""

import fcntl
import os
import secrets
import sys
import time
from collections.abc import Callable
from dataclasses import asdict, replace
from datetime import UTC, datetime
from pathlib import Path

from managers.deciders.decision import Decision
from managers.deciders.learning.feedback_loop_controller import FeedbackLoopController
from managers.deciders.learning.rating_scheduler import RatingScheduler
from managers.deciders.learning.shadow_tournament import ShadowTournament
from managers.jobs.spec_builder import GPU_PACK_S
from managers.machine.gpu_rates import SELFPLAY
from ringrift_core.storage import stat_if_exists

JOB = (sys.executable, "-m", "tests.soak.programs.replaying_node", "job")
REPLAY = "RINGRIFT_REPLAY"
GO, RECORDED, WRITTEN = "go", "recorded", "written.txt"
RECORDED_GAMES = 64


def read_written(folder: Path) -> list[tuple[str, int, int]]:
    """Return the folder, the games and the samples of each shard that a job has written."""
    lines = (line.split(" ", 2) for line in (folder / WRITTEN).read_text().splitlines())
    return [(out, int(games), int(samples)) for games, samples, out in lines]


def replay_selfplay(spec, emit: Callable[[dict], None], stopped: Callable[[], bool]) -> None:
    """In place of `run_selfplay`. It writes full shards, as packing a spool does."""
    from ringrift_core.jobs.selfplay import run_selfplay
    from ringrift_core.selfplay.merge_policy import MERGED_SAMPLES_MAX
    from ringrift_core.selfplay.shard_arrays import FASTEST_LEVEL, ShardColumns
    from ringrift_core.selfplay.shard_io import read_shard, write_shard_columns

    folder = Path(os.environ[REPLAY])
    with (folder / "lock").open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not any((folder / RECORDED).glob("*.json")):
            alone = {"out": folder / RECORDED, "spool": None, "unfinished": None, "record": None}
            run_selfplay(
                spec.model_copy(update={**alone, "games": RECORDED_GAMES, "deterministic": True}),
                lambda _: None,
                stopped,
            )
    recorded = read_shard(next((folder / RECORDED).glob("*.npz")))
    repeats = MERGED_SAMPLES_MAX // recorded.manifest.counts.samples
    columns = ShardColumns.concatenate([recorded.columns] * repeats)
    counts = columns.count_totals()
    header = replace(recorded.manifest.header, evaluations=repeats * recorded.manifest.header.evaluations)

    shards = 0
    packed_at = time.monotonic()
    while not stopped():
        time.sleep(0.5)
        emit({"event": "progress", "games": shards * counts.games, "samples": shards * counts.samples})
        now = time.monotonic()
        if now - packed_at < GPU_PACK_S or not (go := stat_if_exists(folder / GO)):
            continue
        written_samples = sum(samples for out, _, samples in read_written(folder) if out == str(spec.out))
        due_samples = (time.time() - go.st_mtime) * SELFPLAY.value - written_samples
        packed_at = now
        while due_samples >= counts.samples:
            renumbered = replace(columns, numbers=columns.numbers + secrets.randbits(30))
            dated = replace(header, created_at=datetime.now(UTC))
            path = write_shard_columns(spec.out, renumbered, dated, (), (0,) * counts.games, FASTEST_LEVEL)
            with (folder / WRITTEN).open("a") as log:
                print(counts.games, counts.samples, spec.out, file=log)
            emit({"event": "shard", "name": path.name, **asdict(counts)})
            due_samples -= counts.samples
            shards += 1


if __name__ == "__main__":
    if sys.argv[1:2] == ["job"]:
        from ringrift_core.jobs import __main__ as job_program

        del sys.argv[1]
        job_program.run_selfplay = replay_selfplay
        sys.exit(job_program.main())

    from p2p.cli.node import main
    from p2p.node import orchestrator

    orchestrator.job_command = lambda _settings: JOB
    for decider in (FeedbackLoopController, RatingScheduler, ShadowTournament):
        decider.decide = lambda *_, **__: Decision()
    main()
