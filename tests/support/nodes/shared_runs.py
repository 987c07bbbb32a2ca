"""Training runs, their copies and their helpers, for an ExchangeNode. Nothing is trained."""

from managers.state.commands import ReportSoloTrainingTime
from managers.state.records.jobs import SoloTrainingTime
from managers.state.records.tasks import TrainingHelperTask
from p2p.exchange.manifests import RunCopyRef
from ringrift_core.training.run_files.migration_archive import ARCHIVED_FILES, RunArchiveHeader, pack_run
from ringrift_core.training.run_files.run_folder import write_saved_step
from tests.support.builders.cluster_state import GAME, training
from tests.support.nodes.exchange_node import sha256

FIRST_RUN = training().model_copy(update={"size": "nano"})


def write_run(folder, step):
    folder.mkdir(parents=True, exist_ok=True)
    for name in ARCHIVED_FILES:
        (folder / name).touch()
    write_saved_step(folder, step)


def hold_run_copy(node, peer, job, step):
    """Give a peer the copy of a run, and return its reference."""
    folder = node.folder.root / "run-of-a-peer"
    write_run(folder, step)
    pack_run(folder, folder / "copy.zip", RunArchiveHeader(job=job, game=GAME, step=step))
    content = (folder / "copy.zip").read_bytes()
    ref = RunCopyRef(sha256=sha256(content), size_bytes=len(content), step=step)
    node.peers[peer].blobs[ref.sha256] = content
    node.peers[peer].routes[f"GET /cluster/runs/{job}"] = ref
    return ref


def start_shared_run(node, host, game=GAME):
    run = node.start_job(training(game), host)
    node.cluster.do(
        ReportSoloTrainingTime(job=run.id, fence=run.fence, pace=SoloTrainingTime(size="nano", alone_s=600))
    )
    return run


def helper_task(run, rank, engine="diloco"):
    task = run.task.model_copy(update={"size": "nano"})
    return TrainingHelperTask(run=run.id, run_fence=run.fence, training=task, rank=rank, world_size=16, engine=engine)


def start_helper(node, run, host, engine="diloco"):
    return node.start_job(helper_task(run, len(node.state.jobs.active), engine), host)
