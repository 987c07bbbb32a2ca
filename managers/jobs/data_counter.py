"""DataCounter: reports to the state how many games and rows this node has ever produced, and deletes abandoned files.

The counts come from the index of shards, which remembers deleted shards; the state keeps the largest counts that it
got. When the index has fewer (it was lost, or shards were quarantined), nothing is reported until it has more than the
state. In a cluster a shard counts once it is announced, that is, stored on two nodes, so its games outlive the node
that produced them. Shards that were fetched from other nodes never count here, except those of guests: a node that has
read them counts them on behalf of the guest (p2p/exchange/shard_source.py).
"""

import time
from collections.abc import Callable, Iterator, Mapping, Set
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from config.schema import Settings
from managers.deciders.decision import Decision, Wait
from managers.runtime.node_folder import NodeFolder
from managers.state.apply import SEED_BITS, seed_of
from managers.state.cluster_state import ClusterState
from managers.state.commands import CountData
from managers.state.learners import DataCount, Learner
from managers.state.members import is_guest
from managers.state.record import StateRecord
from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.selfplay.shard_folder import leftovers
from ringrift_core.selfplay.shard_index import ShardIndex, ShardTotals

SETTLED_NS = 2_000_000_000  # after its last change a folder is scanned once more
SCANNED_MAX = 1000  # new shards in one pass, so that none takes too long where the index was lost
# Between two reports of a guest. Voters refuse them, because others count for it, but those of earlier releases do not.
GUEST_S = 60.0
# Every node applies every report, so the nodes of a larger cluster report less often.
COUNTS_PER_S = 0.5  # of all nodes together, until each node waits PAUSE_S on average
PAUSE_S = 45.0
COUNTS_PER_S_MAX = 2.0  # from here on the pauses grow again
UNPACED_MAX = 5  # members; up to this size every count is reported at once
INCOMING_AGE_S = 86_400.0  # without a change, before an unfinished download is deleted


def all_announced(_game: str) -> Set[str] | None:
    """The announced shards of a configuration; None means all, as on a node without others to announce them to."""
    return None


def no_guests(_game: str) -> Mapping[str, DataCount]:
    """What guests have made of a configuration, as far as this node counts it: nothing."""
    return {}


def count_pause_s(state: ClusterState, node: str) -> float:
    """How long a node waits after it has reported a count; it varies, so that nodes do not report in waves."""
    paced, share = max(0, len(state.members) - UNPACED_MAX), seed_of(node, state.seq) / (1 << SEED_BITS)
    return 2 * share * paced / min(COUNTS_PER_S_MAX, max(COUNTS_PER_S, paced / PAUSE_S))


class MissingShards(StateRecord):
    """Shards that no living node holds, as far as this node knows what the others had."""

    game: str
    nodes: tuple[str, ...]  # silent ones that held them last
    shards: int
    games: int
    rows: int


@dataclass(frozen=True, slots=True)
class _Counted:
    """What a folder held at the last scan."""

    changed_ns: int  # time of the folder
    announced: Set[str] | None
    total: ShardTotals  # of the announced shards
    pending: int  # shards that are not announced yet


class DataCounter:
    """Counts the shards in this node's folders; its methods block on the disk, so call them in a thread.

    A folder is scanned again only when its time or the announced shards have changed: it may hold 100,000 shards.
    """

    def __init__(
        self,
        settings: Settings,
        folder: NodeFolder,
        announced: Callable[[str], Set[str] | None] = all_announced,
        missing: Callable[[], tuple[MissingShards, ...]] = tuple,
        guests: Callable[[str], Mapping[str, DataCount]] = no_guests,
    ) -> None:
        """`announced` returns the announced shards of a configuration, None for all; `missing` is for the status.

        `guests` returns what this node counts for guests.
        """
        self._settings = settings
        self._folder = folder
        self._index = ShardIndex(folder.shard_index)
        self.announced = announced
        self.missing = missing
        self.guests = guests
        self._next_at = 0.0  # when this node may report again, in monotonic seconds
        self._counted: dict[str, _Counted] = {}  # folders that have not changed between two scans, by configuration

    @property
    def is_due(self) -> bool:
        """Whether the pause after the latest report is over; does not read the disk."""
        return time.monotonic() >= self._next_at

    def decide(self, state: ClusterState) -> Decision:
        """The counts that have grown beyond the state's, and waits for games that cannot be counted yet; if due."""
        if not self.is_due:
            return Decision()
        learners = [state.learner(game) for game in self._settings.games]
        own = sum(map(self._decide, learners), Decision())
        least_s = GUEST_S
        if not is_guest(self._settings.node.node_id):
            own += Decision(tuple(body for learner in learners for body in self._guests_of(state, learner)))
            least_s = 0.0
        if own.bodies:
            pause_s = len(own.bodies) * count_pause_s(state, self._settings.node.node_id)
            self._next_at = time.monotonic() + max(least_s, pause_s)
        return own

    def _guests_of(self, state: ClusterState, learner: Learner) -> Iterator[CountData]:
        """The counts of guests that have grown beyond the state's."""
        for guest, count in self.guests(learner.game).items():
            if guest in state.members and count.games > learner.data.get(guest, DataCount()).games:
                yield CountData(game=learner.game, node=guest, count=count)

    def _decide(self, learner: Learner) -> Decision:
        folder, node = self._folder.shards(learner.game), self._settings.node.node_id
        if not folder.exists():
            return Decision()
        try:
            counted = self._count(learner.game, folder)
        except (StorageError, OSError) as error:
            why = f"cannot count new games: {error}"
            return Decision(waits=(Wait(learner.game, "data", why, is_trouble=True),))
        total, pending = counted.total, counted.pending
        newest = 0.0 if total.newest_at is None else total.newest_at.timestamp()
        count = DataCount(games=total.games, rows=total.rows, evaluations=total.evaluations, newest_at=newest)
        known = learner.data.get(node, DataCount())
        if count.games < known.games and pending:
            why = f"{pending} shards will be counted once another node has verified a copy"
            return Decision(waits=(Wait(learner.game, "data", why),))
        if count.games < known.games:
            why = (
                f"the shard index has {count.games} games, but {known.games} were counted before: new games will "
                "be added to the earlier count"
            )
            return Decision(waits=(Wait(learner.game, "data", why),))
        if count.games == known.games:
            return Decision()
        return Decision((CountData(game=learner.game, node=node, count=count),))

    def _count(self, game: str, folder: Path) -> _Counted:
        changed_ns, announced = folder.stat().st_mtime_ns, self.announced(game)
        known = self._counted.get(game)
        if known is not None and known.changed_ns == changed_ns and known.announced is announced:
            return known
        whole = self._index.scan(folder, SCANNED_MAX).whole
        pending = frozenset[str]() if announced is None else self._index.names_in(folder) - announced
        total = self._index.totals(ConfigKey.parse(game), without=pending)
        found = _Counted(changed_ns, announced, total, len(pending))
        settled = time.time_ns() - changed_ns > SETTLED_NS  # no other file can come in the same tick of its clock
        if whole and settled:
            self._counted[game] = found
        return found

    def discard_leftovers(self, now: float) -> int:
        """Delete unfinished files of killed writers an hour after their last change; returns how many there were.

        Unfinished downloads from other nodes are deleted after a day without progress.
        """
        count = 0
        for folder in (self._folder.incoming, self._folder.incoming_nets):
            with suppress(OSError):
                for path in folder.iterdir() if folder.exists() else ():
                    if now - path.stat().st_mtime >= INCOMING_AGE_S:
                        path.unlink(missing_ok=True)
                        count += 1
        for game in self._settings.games:
            for folder in (self._folder.shards(game), self._folder.results(game), self._folder.gauntlets(game)):
                with suppress(StorageError, OSError):  # the next pass finds what is left
                    for path in leftovers(folder, now) if folder.exists() else ():
                        path.unlink(missing_ok=True)
                        count += 1
        return count
