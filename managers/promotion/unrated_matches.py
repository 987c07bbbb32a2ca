"""Lists the matches that no longer count for ratings: those of withdrawn guests, and those of refuted gauntlets.

The files stay, because a person may restore a guest, and because gauntlet results refer to them.
"""

from collections import defaultdict
from collections.abc import Collection
from contextlib import suppress

from managers.runtime.node_folder import NodeFolder
from managers.state.cluster_state import ClusterState
from managers.state.jobs import Job
from managers.state.tasks import CanaryOutcome, GauntletOutcome
from ringrift_core.errors import StorageError
from ringrift_core.evaluation.gauntlet_result import read_gauntlet
from ringrift_core.evaluation.unrated import read_unrated, write_unrated

REFUTED = "refuted"  # in place of a guest's name


def update_unrated_matches(
    folder: NodeFolder, state: ClusterState, guests: Collection[str], refuted: Collection[str]
) -> None:
    """Update the list of each configuration; `refuted` are stems of gauntlets. StorageError if it cannot be stored."""
    found: dict[str, dict[str, str]] = defaultdict(dict)
    for job in state.jobs.finished.values() if guests or refuted else ():
        if isinstance(job.outcome, GauntletOutcome) and job.outcome.result in refuted:
            found[job.game] |= dict.fromkeys(_match_stems(job, folder), REFUTED)
        elif job.node is not None and job.node in guests:
            found[job.game] |= dict.fromkeys(_match_stems(job, folder), job.node)
    for game in state.learners:
        listed = read_unrated(folder.results(game))
        kept = {stem: reason for stem, reason in listed.items() if reason == REFUTED or reason in guests}
        if (unrated := found[game] | kept) != listed:
            write_unrated(folder.results(game), unrated)


def _match_stems(job: Job, folder: NodeFolder) -> list[str]:
    """The stems of a job's matches; those of a gauntlet are known only if its result is on this node."""
    if isinstance(job.outcome, CanaryOutcome):
        return [it.match for it in job.outcome.blocks]
    if isinstance(job.outcome, GauntletOutcome):
        with suppress(StorageError):
            return [row.match for row in read_gauntlet(folder.gauntlet(job.game, job.outcome.result)).rows]
    return []
