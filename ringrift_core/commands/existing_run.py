"""Compares the data that `ringrift train` is given with the data of the run that is already in its folder."""

from ringrift_core.errors import PreconditionError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.spec import TrainingSpec
from ringrift_core.selfplay.shard_manifest import ARRAYS_SUFFIX
from ringrift_core.storage import exists
from ringrift_core.training.replay_window.manifest_scanner import ShardScanner
from ringrift_core.training.replay_window.window_builder import ReplayWindow, read_window
from ringrift_core.training.run_files.run_folder import CANDIDATE_FILE, RUN_FILE, WINDOW_FILE


def check_existing_run(spec: TrainingSpec) -> str:
    """Return a warning if the run in `spec.out` will leave out games that were added since it began, or else "".

    Raises PreconditionError if the data lacks shards of that run, or if the run has finished and the data has grown.
    """
    if not (exists(spec.out / RUN_FILE) and exists(spec.out / WINDOW_FILE)):
        return ""
    window = read_window(spec.out / WINDOW_FILE)
    if window.config_key != spec.game:
        return ""  # the job refuses it

    scanner = ShardScanner(spec.data, ConfigKey.parse(spec.game), (shard.stem for shard in window.shards))
    scanner.read_all_manifests()
    missing_count = len(window.shards) - len(scanner.found)
    if missing_count:
        raise PreconditionError(
            f"{spec.out} holds a run on other data: the given folders lack {missing_count} of its "
            f"{len(window.shards)} shards. To train on these folders, choose another --out"
        )
    if not _has_new_games(scanner, window):
        return ""

    candidate = spec.out / CANDIDATE_FILE
    if exists(candidate):
        raise PreconditionError(
            f"the run in {spec.out} has already finished, and games were added since it began. To train on them, "
            f"choose another --out, and add --parent {candidate} to continue from its net"
        )
    return "games were added since this run began; it leaves them out, and a run with another --out would use them"


def _has_new_games(scanner: ShardScanner, window: ReplayWindow) -> bool:
    """Whether there are games that the window has not considered. It names only those that it reads or refuses."""
    refused_files = {shard.file for shard in window.refused}
    shards = [shard for shard in scanner.scanned_shards if f"{shard.manifest.stem}{ARRAYS_SUFFIX}" not in refused_files]
    return sum(shard.rows for shard in shards) > window.rows_total
