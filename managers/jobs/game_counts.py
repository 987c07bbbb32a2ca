"""GameCountReporter: reports how many games and samples this node has ever produced, and deletes abandoned files.

The counts come from the table of shards, which remembers deleted shards; the state keeps the largest counts that it
got. When the table has fewer (its index was lost, or shards were quarantined), new games are added to the state's
count. In a cluster a shard counts once it is announced, that is, stored on two nodes, so its games outlive the node
that produced them. Fetched shards never count here, except those of guests: a node that has read them counts them on
behalf of the guest (p2p/exchange/audits/verifying_fetcher.py). Audited guests count for themselves.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import suppress

from managers.deciders.decision import Decision, wait_condition
from managers.files.shard_table import ShardTable
from managers.machine.node_folder import NodeFolder
from managers.runtime.condition import ConditionType
from managers.runtime.duties import DutySpec
from managers.state.cluster_state import ClusterState
from managers.state.commands import ReportSelfplayCount
from managers.state.records.learners import Learner, SelfplayCount
from managers.state.reducers.apply_command import SEED_BITS, derive_seed
from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import CONFIG_KEYS
from ringrift_core.selfplay.shard_files import list_abandoned_files

# Between two reports of a guest that others count for. Voters refuse them, but those of earlier releases do not.
GUEST_PAUSE_S = 60.0
# Every node applies every report, so the nodes of a larger cluster report less often.
COUNTS_PER_S = 0.5  # of all nodes together, until each node waits PAUSE_S on average
PAUSE_S = 45.0
COUNTS_PER_S_MAX = 2.0  # from here on the pauses grow again
UNPACED_MAX = 5  # members; up to this size every count is reported at once
INCOMING_AGE_S = 86_400.0  # without a change, before an unfinished download is deleted
DEADLINE_S = 300.0  # for a count, in addition to the pauses of three attempts
COUNTING_DUTY = DutySpec(
    "counting",
    ConditionType.COUNTING_STALLED,
    "Counting games",
    "New games do not start a training run. Check this node's disk and the permissions of its data folder.",
)


def report_interval_s(state: ClusterState, node: str) -> float:
    """How long a node waits after it has reported a count; it varies, so that nodes do not report in waves."""
    paced = max(0, len(state.members) - UNPACED_MAX)
    share = derive_seed(node, state.seq) / (1 << SEED_BITS)
    return 2 * share * paced / min(COUNTS_PER_S_MAX, max(COUNTS_PER_S, paced / PAUSE_S))


class GameCountReporter:
    """Reports what the table of shards has counted; its methods block on the disk, so call them in a thread."""

    def __init__(
        self, node: str, folder: NodeFolder, shards: ShardTable, may_count: Callable[[str], bool] = lambda _: False
    ) -> None:
        """`may_count` returns whether a guest counts its own games."""
        self._node = node
        self._folder = folder
        self._may_count = may_count
        self.shards = shards
        self._next_at = 0.0  # when this node may report again, in monotonic seconds
        self._unindexed: dict[str, SelfplayCount] = {}  # by game: counted earlier, but no longer in the shard index
        self.deadline_s = DEADLINE_S
        self.error = ""  # why the latest call of `decide_count_updates` could not count some game

    def counts_own_games(self, state: ClusterState) -> bool:
        """False for a guest whose games other nodes count."""
        return not state.is_known_guest(self._node) or self._may_count(self._node)

    @property
    def is_report_due(self) -> bool:
        """Whether the pause after the latest report is over; does not read the disk."""
        return time.monotonic() >= self._next_at

    def skip_report_delay(self) -> None:
        """Let the next count be reported at once, because this node is about to leave."""
        self._next_at = 0.0

    def decide_count_updates(self, state: ClusterState) -> Decision:
        """The counts that have grown beyond the state's, and waits for games that cannot be counted yet; if due."""
        if not self.is_report_due:
            return Decision()
        self.error = ""
        is_audited = self._may_count(self._node)
        learners = [state.learner(str(key)) for key in CONFIG_KEYS]  # the leader chooses what this node plays
        is_alone = is_audited or len(state.members) <= 1  # its games wait for no copy
        own = sum((self._decide_own_count(state, learner, is_alone=is_alone) for learner in learners), Decision())
        least_s = 0.0 if is_audited else GUEST_PAUSE_S
        if not state.is_known_guest(self._node):
            own += Decision(tuple(it for learner in learners for it in self._guest_count_updates(state, learner)))
            least_s = 0.0
        if own.commands:
            pause_s = len(own.commands) * report_interval_s(state, self._node)
            self._next_at = time.monotonic() + max(least_s, pause_s)
            self.deadline_s = max(self.deadline_s, DEADLINE_S + 3 * pause_s)
        return own

    def _guest_count_updates(self, state: ClusterState, learner: Learner) -> Iterator[ReportSelfplayCount]:
        """The counts of guests that have grown beyond the state's."""
        for guest, count in self.shards.guests.counts_by_guest(learner.game).items():
            if guest in state.members and count.games > learner.data.get(guest, SelfplayCount()).games:
                yield ReportSelfplayCount(game=learner.game, node=guest, count=count)

    def _decide_own_count(self, state: ClusterState, learner: Learner, *, is_alone: bool) -> Decision:
        folder = self._folder.shards(learner.game)
        node = self._node
        if not folder.exists():
            return Decision()
        try:
            counted = self.shards.index_and_count(learner.game, is_alone=is_alone)
        except (StorageError, OSError) as error:
            self.error = str(error)
            reason = f"cannot count new games: {error}"
            return Decision(waits=(wait_condition(learner.game, "data", reason, is_stuck=True),))
        if counted is None:
            self.error = f"{folder} is still being scanned"
            return Decision()
        total = counted.total
        pending = counted.pending
        newest = 0.0 if total.newest_at is None else total.newest_at.timestamp()
        count = SelfplayCount(games=total.games, rows=total.samples, evaluations=total.evaluations, newest_at=newest)
        known = learner.data.get(node, SelfplayCount())
        indexed = count
        count = _add_counts(count, self._unindexed.get(learner.game, SelfplayCount()))
        if count.games < known.games and pending:
            reason = f"{pending} shards will be counted once another node has verified a copy"
            return Decision(waits=(wait_condition(learner.game, "data", reason),))
        if count.games < known.games:
            if counted.is_complete and self.counts_own_games(state):
                self._unindexed[learner.game] = _add_counts(known, indexed, sign=-1)
            reason = (
                f"the shard index has {indexed.games} games, but {known.games} were counted before: new games will "
                "be added to the earlier count"
            )
            return Decision(waits=(wait_condition(learner.game, "data", reason),))
        if count.games == known.games:
            return Decision()
        return Decision((ReportSelfplayCount(game=learner.game, node=node, count=count),))

    def delete_abandoned_files(self, now: float) -> int:
        """Delete unfinished files of killed writers an hour after their last change; returns how many there were.

        Unfinished downloads from other nodes are deleted after a day without progress.
        """
        count = 0
        for folder in (self._folder.incoming, self._folder.incoming_nets, self._folder.audited_shards):
            with suppress(OSError):
                for path in folder.iterdir() if folder.exists() else ():
                    if now - path.stat().st_mtime >= INCOMING_AGE_S:
                        path.unlink(missing_ok=True)
                        count += 1
        for game in map(str, CONFIG_KEYS):
            for folder in (self._folder.shards(game), self._folder.results(game), self._folder.gauntlets(game)):
                with suppress(StorageError, OSError):  # the next pass finds what is left
                    for path in list_abandoned_files(folder, now) if folder.exists() else ():
                        path.unlink(missing_ok=True)
                        count += 1
        return count


def _add_counts(count: SelfplayCount, other: SelfplayCount, sign: int = 1) -> SelfplayCount:
    return SelfplayCount(
        games=max(0, count.games + sign * other.games),
        rows=max(0, count.rows + sign * other.rows),
        evaluations=max(0, count.evaluations + sign * other.evaluations),
        newest_at=count.newest_at,
    )
