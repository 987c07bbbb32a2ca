"""OwnDescription: what a node says of itself by gossip."""

from collections.abc import Callable

from managers.cluster.observation import champions_digest
from managers.cluster.size import is_large
from managers.cluster.versions import PROTOCOL, PROTOCOL_OLDEST
from managers.pipeline import Pipeline
from managers.runtime.health import health_of
from p2p.gossip.member import ADDRESSES_MAX, Description, Health, Reach

ROOT_CHANGE_S = 0.2  # per member: least time between two new manifest roots, because each one travels to all members


class OwnDescription:
    """The present description; calling it returns it."""

    def __init__(self, pipeline: Pipeline, root: Callable[[], str], monotonic: Callable[[], float]) -> None:
        """`root`: of the manifest of this node's files, in hex."""
        self._pipeline = pipeline
        self._root = root
        self._monotonic = monotonic
        self._sent, self._sent_at = b"", 0.0

    def __call__(self) -> Description:
        """The description as of now."""
        pipeline = self._pipeline
        health, cause = self._health()
        member = pipeline.consensus.state.members.get(pipeline.node.name)
        own = pipeline.node.own_record
        return Description(
            addresses=own.addresses[:ADDRESSES_MAX],
            reach=Reach.DIALABLE if own.addresses else Reach.OUTBOUND,
            spot=own.spot,
            protocols=(PROTOCOL_OLDEST, PROTOCOL),
            health=health,
            cause=cause,
            manifest=self._manifest(),
            champions=champions_digest(pipeline.node.installer.installed),
            tag="draining" if member is not None and member.draining else "",
        )

    def _health(self) -> tuple[Health, str]:
        pipeline = self._pipeline
        found = health_of(pipeline.supervisor.status().values(), "", halted=False)
        if found.status == "failing":
            return Health.FAILING, "services"
        if pipeline.node.machine.pause.reason:
            return Health.DEGRADED, "paused"
        if pipeline.node.name in pipeline.node.unfit:
            return Health.DEGRADED, "no room for jobs"
        return (Health.DEGRADED, "services") if found.degraded else (Health.OK, "")

    def _manifest(self) -> bytes:
        """The root of this node's list of files; none in a large cluster, where only its neighbours read the list."""
        if is_large(self._pipeline.consensus.state):
            return b""
        root, now = bytes.fromhex(self._root()), self._monotonic()
        if root != self._sent and now - self._sent_at >= ROOT_CHANGE_S * len(self._pipeline.consensus.state.members):
            self._sent, self._sent_at = root, now
        return self._sent
