"""Runs random fault schedules: every third seed is a rented night, and the others have three voters.

    python -m tests.virtual.fault_schedule FOLDER --seeds 300

The command skips the seeds that have passed in this folder before, and keeps the files of those that fail.
It also fails unless nine in ten nights have reached a verdict on a trained net.
"""

import argparse
import gc
import shutil
import sys
import time
import traceback
from pathlib import Path

from tests.support.virtual.cluster import virtual_cluster
from tests.virtual.schedules.nights import NO_VERDICT, NightSchedule
from tests.virtual.schedules.schedule import InvariantViolation
from tests.virtual.schedules.voters import FaultSchedule

KINDS = {"voters": FaultSchedule, "nights": NightSchedule}
NIGHTS_PER_MISSING_VERDICT = 10


def choose_kind(seed):
    return "nights" if seed % 3 == 2 else "voters"


def run_seed(folder, seed):
    """Returns a line about the run, which begins with "passed", "VIOLATED" or "CRASHED"."""
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    try:
        with virtual_cluster(folder, seed=seed) as cluster:
            began = time.monotonic()
            figures = KINDS[choose_kind(seed)](cluster, seed).run()
            minutes = (time.monotonic() - began) / 60
    except InvariantViolation as violation:
        return f"VIOLATED: {violation}\nsee {folder}/cluster.log"
    except Exception:  # noqa: BLE001 - the other seeds still run
        return f"CRASHED, see {folder}/cluster.log\n{traceback.format_exc(limit=-4)}"
    shutil.rmtree(folder)
    return f"passed: {minutes:.1f} virtual minutes, {figures}"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--seeds", type=int, default=300)
    parser.add_argument("--only", choices=KINDS, help="skip the seeds of the other kind")
    parser.add_argument("--until-violation", action="store_true", help="stop at the first violated invariant")
    options = parser.parse_args()
    options.folder.mkdir(parents=True, exist_ok=True)
    gc.freeze()
    gc.set_threshold(20_000)
    passed = []
    failed = []
    for seed in range(options.first, options.first + options.seeds):
        if options.only not in {None, choose_kind(seed)}:
            continue
        receipt = options.folder / f"{seed}.passed"
        if not receipt.exists():
            began = time.process_time()
            outcome = run_seed(options.folder.absolute() / str(seed), seed)
            print(f"seed {seed} ({time.process_time() - began:.1f} CPU s) {outcome}", flush=True)
            if not outcome.startswith("passed"):
                failed.append(seed)
                if options.until_violation and outcome.startswith("VIOLATED"):
                    break
                continue
            receipt.write_text(f"{outcome}\n")
        passed.append(seed)
    print(f"{len(passed)} of {len(passed) + len(failed)} seeds have passed; failed: {failed}")
    nights = [(options.folder / f"{seed}.passed").read_text() for seed in passed if choose_kind(seed) == "nights"]
    missing_count = sum(NO_VERDICT in line for line in nights)
    print(f"{len(nights) - missing_count} of {len(nights)} nights that have passed reached a verdict")
    return bool(failed) or missing_count > max(1, len(nights) // NIGHTS_PER_MISSING_VERDICT)


if __name__ == "__main__":
    sys.exit(main())
