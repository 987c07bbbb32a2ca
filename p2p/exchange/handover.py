"""HANDOVER: copies files from nodes that may soon be gone, because they are draining or spot instances.

Shards are copied by SHARD_SYNC. This service does the same for nets, matches and gauntlets, of which other nodes fetch
only what they need. It also finds out what a node has that no other node has, so that its machine can be switched off.
Of a guest's files only those are copied that its jobs can have made, so it cannot add invented matches to the ratings.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Iterator

from managers.deciders.trust import Trust
from managers.files.ref import KINDS, Ref
from managers.files.scanned_folder import SCAN_S
from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from managers.state.cluster_state import ClusterState
from managers.state.members import is_guest
from p2p.exchange.catalogue import Catalogue
from p2p.exchange.download import FetchError
from p2p.exchange.fetcher import Fetcher
from p2p.exchange.peer_manifests import PeerManifests
from p2p.exchange.replicas import LivingNodes, wanted_here
from ringrift_core.errors import StorageError

LOOK_S = 5.0
STEP_S = 900.0  # for one pass, its fetches included
FETCHED_PER_LOOK = 16  # then the newest manifests count
FAILED_MAX = 10_000  # digests that are remembered

logger = logging.getLogger(__name__)


class Handover:
    """Fetches files that only such nodes hold, and finds what only one node has."""

    def __init__(
        self,
        catalogue: Catalogue,
        peers: PeerManifests,
        fetcher: Fetcher,
        alive: Callable[[], LivingNodes],
        unneeded: Callable[[], Collection[str]] = tuple,
        expected: Callable[[str, Ref], bool] = lambda _node, _ref: True,
    ) -> None:
        """`unneeded` gives the digests of nets that may get lost; `expected` is as `is_expected`."""
        self._catalogue = catalogue
        self._peers = peers
        self._fetcher = fetcher
        self._alive = alive
        self._unneeded = unneeded
        self._expected = expected
        self._failed: dict[str, None] = {}  # files that could not be fetched; they are tried again after all others

    @property
    def service(self) -> Service:
        """The service that looks every LOOK_S."""
        return Service(name="HANDOVER", run=self._run, progress_s=STEP_S)

    async def copy_endangered(self) -> int:
        """Fetch what this node should copy, by the manifests that SHARD_SYNC has read; return how many files came."""
        alive = self._alive()
        leaving = (alive.draining | alive.spot) - {alive.me}
        if not leaving or alive.me not in alive.keeping:
            return 0
        mine = {ref.sha256 for ref in (await self._catalogue.contents()).refs} | frozenset(self._unneeded())
        wanted = list[tuple[Ref, list[str]]]()
        for kind in (it for it in KINDS if it != "shard"):
            places = self._peers.holders_by_digest(kind, among=alive.neighbours)
            at_risk = {
                sha256: found
                for sha256, found in places.items()
                if leaving.issuperset(_nodes(found)) and any(self._expected(*it) for it in found)
            }
            wanted += ((ref, _nodes(places[ref.sha256])) for ref in wanted_here(at_risk, mine, alive))
        wanted.sort(key=lambda it: it[0].sha256 in self._failed)
        return sum([await self._bring(ref, holders) for ref, holders in wanted[:FETCHED_PER_LOOK]])

    async def only_at(self, node: str) -> tuple[Ref, ...] | None:
        """The files of a node of which no other node has a lasting copy; None if their list is not known."""
        found: tuple[Ref, ...] = ()
        for pause_s in (0.0, SCAN_S):  # a manifest may be that old: then the next one has a file that is new
            await asyncio.sleep(pause_s)
            await self._peers.refresh()
            alive = self._alive()
            if node != alive.me and node not in self._peers.champions:
                return None
            mine = (await self._catalogue.contents()).refs
            if found := tuple(self._only_at(node, mine, alive)):
                break
        return found

    def _only_at(self, node: str, mine: Collection[Ref], alive: LivingNodes) -> Iterator[Ref]:
        unneeded = frozenset(self._unneeded())
        held = {sha256: dict(found) for kind in KINDS for sha256, found in self._peers.holders_by_digest(kind).items()}
        for ref in mine:
            held.setdefault(ref.sha256, {})[alive.me] = ref
        others = alive.nodes - alive.draining - {node}
        others = others - alive.guests or others
        return (
            refs[node]
            for sha256, refs in held.items()
            if node in refs and sha256 not in unneeded and not others & refs.keys() and self._expected(node, refs[node])
        )

    async def _run(self, beat: Beat) -> None:
        async def run_pass() -> None:
            await self.copy_endangered()

        await every(LOOK_S, run_pass, timeout_s=STEP_S, beat=beat)

    async def _bring(self, ref: Ref, holders: list[str]) -> bool:
        self._failed.pop(ref.sha256, None)
        try:
            await self._fetcher.fetch(ref.sha256, ref.kind, ref.game, holders, ref)
        except (FetchError, StorageError) as error:
            logger.warning("HANDOVER: %s", error)
            if len(self._failed) < FAILED_MAX:
                self._failed[ref.sha256] = None
            return False
        return True


def is_expected(state: ClusterState, trust: Trust, node: str, ref: Ref) -> bool:
    """Whether a node has a reason to hold a file: a guest only has nets of the cluster, and results if it may judge."""
    if not is_guest(node) or ref.kind == "shard":
        return True
    return ref.sha256 in state.learner(ref.game).nets if ref.kind == "net" else not trust.refusal(node, "gauntlet")


def _nodes(found: Collection[tuple[str, Ref]]) -> list[str]:
    return [node for node, _ in found]
