"""GameCountReporter: reports how many games and samples this node has ever produced, and deletes abandoned files.

The counts come from the table of shards, which remembers deleted shards; the state keeps the largest counts that it
got. When the table has fewer (its index was lost, or shards were quarantined), new games are added to the state's
count. In a cluster a shard counts once it is announced, that is, stored on two nodes, so its games outlive the node
that produced them. Fetched shards never count here, except those of guests: a node that has read them counts them on
behalf of the guest (p2p/exchange/audits/verifying_fetcher.py). Audited guests count for themselves.
"""

import math
import time
from collections.abc import Callable, Iterator
from contextlib import suppress

from managers.deciders.decision import Decision, wait_condition
from managers.files.shard_table import ShardTable
from managers.machine.node_folder import NodeFolder
from managers.runtime.clock import AGREEMENT_S
from managers.runtime.condition import ConditionType
from managers.runtime.duties import DutySpec
from managers.state.cluster_state import ClusterState
from managers.state.commands import ReportSelfplayCount
from managers.state.records.learners import Learner, SelfplayCount
from managers.state.reducers.apply_command import SEED_BITS, derive_seed
from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import CONFIG_KEYS
from ringrift_core.selfplay.shard_files import list_abandoned_files

# Interval between the reports of a guest whose games others count.
GUEST_PAUSE_S = 60.0
# Every node applies every report, so the nodes of a larger cluster report less often.
COUNTS_PER_S = 0.5  # target rate of all nodes together, until each node waits PAUSE_S on average
PAUSE_S = 45.0
COUNTS_PER_S_MAX = 2.0  # at this rate the pauses start to grow beyond PAUSE_S
UNPACED_MAX = 5  # a cluster with up to this many members reports every count at once
INCOMING_AGE_S = 86_400.0  # an unfinished download is deleted after this long without a change
DEADLINE_S = 300.0  # time allowed for a count, in addition to the pauses of three attempts
COUNTING_DUTY = DutySpec(
    "counting",
    ConditionType.COUNTING_STALLED,
    "Counting games",
    "New games do not start a training run. Check this node's disk and the permissions of its data folder.",
)


def report_interval_s(state: ClusterState, node: str) -> float:
    """Return how long a node waits after it has reported a count. It varies, so that nodes do not report in waves."""
    paced_members = max(0, len(state.members) - UNPACED_MAX)
    cluster_counts_per_s = min(COUNTS_PER_S_MAX, max(COUNTS_PER_S, paced_members / PAUSE_S))
    if all(learner.current is None for learner in state.learners.values()):
        cluster_counts_per_s = COUNTS_PER_S_MAX  # the whole cluster waits for the count that starts the first run
    jitter = 2 * (derive_seed(node, state.seq) / (1 << SEED_BITS))  # uniform from 0 to 2, so the mean is 1
    return jitter * paced_members / cluster_counts_per_s


class GameCountReporter:
    """Reports what the table of shards has counted; its methods block on the disk, so call them in a thread."""

    def __init__(
        self,
        node: str,
        folder: NodeFolder,
        shards: ShardTable,
        may_count: Callable[[str], bool] = lambda _: False,
        clock: Callable[[], float] = lambda: math.inf,
    ) -> None:
        """Create a reporter. `may_count` returns whether a guest counts its own games."""
        self._node = node
        self._folder = folder
        self._may_count = may_count
        self._clock = clock
        self.shards = shards
        self._next_at = 0.0  # when this node may report again, in monotonic seconds
        self._unindexed: dict[str, SelfplayCount] = {}  # by game: counted earlier, but no longer in the shard index
        self.deadline_s = DEADLINE_S
        self.error = ""  # why the latest call of `decide_count_updates` could not count some game

    def counts_own_games(self, state: ClusterState) -> bool:
        """Return False if this node is a guest whose games other nodes count, else True."""
        return not state.is_known_guest(self._node) or self._may_count(self._node)

    @property
    def is_report_due(self) -> bool:
        """Whether the pause after the latest report is over. Does not read the disk."""
        return time.monotonic() >= self._next_at

    def skip_report_delay(self) -> None:
        """Let the next count be reported at once, because this node is about to leave."""
        self._next_at = 0.0

    def decide_count_updates(self, state: ClusterState) -> Decision:
        """Return commands for the counts that exceed the state's, and conditions for games that cannot be counted.

        The decision is empty until the next report is due.
        """
        if not self.is_report_due:
            return Decision()
        self.error = ""

        is_audited = self._may_count(self._node)
        learners = [state.learner(str(key)) for key in CONFIG_KEYS]  # the leader chooses what this node plays
        # Such a node's games count without being copied to another node.
        is_alone = is_audited or len(state.members) <= 1
        decision = sum((self._decide_own_count(state, learner, is_alone=is_alone) for learner in learners), Decision())

        # An own node also reports the games of guests that it has verified.
        min_pause_s = 0.0 if is_audited else GUEST_PAUSE_S
        if not state.is_known_guest(self._node):
            guest_updates = [update for learner in learners for update in self._guest_count_updates(state, learner)]
            decision += Decision(tuple(guest_updates))
            min_pause_s = 0.0

        if decision.commands:
            pause_s = len(decision.commands) * report_interval_s(state, self._node)
            self._next_at = time.monotonic() + max(min_pause_s, pause_s)
            self.deadline_s = max(self.deadline_s, DEADLINE_S + 3 * pause_s)
        return decision

    def _guest_count_updates(self, state: ClusterState, learner: Learner) -> Iterator[ReportSelfplayCount]:
        """Yield the counts of guests that have grown beyond the state's."""
        for guest, count in self.shards.guests.counts_by_guest(learner.game).items():
            if guest in state.members and count.games > learner.data.get(guest, SelfplayCount()).games:
                yield ReportSelfplayCount(game=learner.game, node=guest, count=count)

    def _decide_own_count(self, state: ClusterState, learner: Learner, *, is_alone: bool) -> Decision:
        """Compare this node's count of one game with the state's, and report it if it has grown."""
        folder = self._folder.shards(learner.game)
        node = self._node
        if not folder.exists():
            return Decision()
        try:
            shard_counts = self.shards.index_and_count(learner.game, is_alone=is_alone)
        except (StorageError, OSError) as error:
            self.error = str(error)
            reason = f"cannot count new games: {error}"
            return Decision(waits=(wait_condition(learner.game, "data", reason, is_stuck=True),))
        if shard_counts is None:
            self.error = f"{folder} is still being scanned"
            return Decision()

        # Add the games that the index has lost to those that it has.
        total = shard_counts.total
        pending = shard_counts.pending
        newest_at = 0.0 if total.newest_at is None else total.newest_at.timestamp()
        newest_at = min(newest_at, self._clock() + AGREEMENT_S)  # shards are dated by a machine that may be ahead
        indexed = SelfplayCount(
            games=total.games, rows=total.samples, evaluations=total.evaluations, newest_at=newest_at
        )
        count = _add_counts(indexed, self._unindexed.get(learner.game, SelfplayCount()))
        state_count = learner.data.get(node, SelfplayCount())

        # The state may have more games than the index. Unless pending shards can explain that, the index has lost
        # games: remember the difference, so that new games still raise the count.
        if count.games < state_count.games and pending:
            reason = f"{pending} shards will be counted once another node has verified a copy"
            return Decision(waits=(wait_condition(learner.game, "data", reason),))
        if count.games < state_count.games:
            if shard_counts.is_complete and self.counts_own_games(state):
                self._unindexed[learner.game] = _add_counts(state_count, indexed, sign=-1)
            reason = (
                f"the shard index has {indexed.games} games, but {state_count.games} were counted before: new "
                "games will be added to the earlier count"
            )
            return Decision(waits=(wait_condition(learner.game, "data", reason),))

        if count.games == state_count.games:
            return Decision()
        return Decision((ReportSelfplayCount(game=learner.game, node=node, count=count),))

    def delete_abandoned_files(self, now: float) -> int:
        """Delete unfinished files of killed writers an hour after their last change.

        Returns how many there were. Unfinished downloads from other nodes are deleted after a day without progress.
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
