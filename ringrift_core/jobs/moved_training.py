"""`python -m ringrift_core.jobs.moved_training SPEC_JSON ARCHIVE`: continues a run begun on another machine.

It unpacks the run's archive into the folder of a spec, if the job of that spec can continue from it. The archive comes
from another node, so a separate process reads it.
"""

import shutil
import sys
from pathlib import Path

from ringrift_core.errors import RingriftError
from ringrift_core.jobs.spec import TrainingSpec
from ringrift_core.jobs.training import TrainingSession
from ringrift_core.storage import TEMP_PREFIX, fsync_folder
from ringrift_core.system.cpu_priority import lower_priority
from ringrift_core.training.process_rank import Rank
from ringrift_core.training.run_files.migration_archive import unpack_run


def restore_run_archive(spec: TrainingSpec, copy: Path) -> None:
    """Replace the run in the folder of a spec by the one in an archive.

    If the archive is damaged or from another run, raise StorageError or RulesError and leave the folder unchanged.
    """
    staging = spec.out.with_name(f"{TEMP_PREFIX}{spec.out.name}")
    shutil.rmtree(staging, ignore_errors=True)
    try:
        unpack_run(copy, staging)
        staged = spec.model_copy(update={"out": staging, "device": "cpu"})
        TrainingSession(staged, Rank(), emit=lambda _: None).check_resumable()
        shutil.rmtree(spec.out, ignore_errors=True)
        staging.replace(spec.out)
        fsync_folder(spec.out.parent)
    finally:
        shutil.rmtree(staging, ignore_errors=True)


def main() -> int:
    """Return the exit code: 0, or 2 with one line on standard error when the run cannot continue here."""
    lower_priority()
    try:
        restore_run_archive(TrainingSpec.model_validate_json(sys.argv[1]), Path(sys.argv[2]))
    except RingriftError as error:
        print(f"error: {error}", file=sys.stderr)  # noqa: T201
        return 2
    return 0


if __name__ == "__main__":
    sys.exit(main())
