"""HANDOVER: copies files from nodes that may soon be gone, because they are draining or spot instances.

Shards are copied by SHARD_SYNC. This service does the same for nets, matches and gauntlets, of which other nodes fetch
only what they need. It also finds out what a node has that no other node has, so that its machine can be switched off.
Of a guest's files only those are copied that its jobs can have made, so it cannot add invented matches to the ratings.

Of audited guests only results are copied, by the leader. MODEL_SYNC fetches the nets that it needs.
"""

import asyncio
import logging
from collections.abc import Collection, Iterator

from managers.audit.trust import TrustPolicy
from managers.files.file_ref import KINDS, FileRef
from managers.files.scanned_folder import SCAN_S
from managers.runtime.every import periodic_service
from p2p.exchange.audits.result_handover import GuestResultHandover
from p2p.exchange.context import FileExchangeContext
from p2p.exchange.replication.placement import LiveNodes, holder_names, missing_assigned_shards
from p2p.exchange.retention.net_eviction import unneeded_nets
from p2p.exchange.transfer.parallel_download import FetchError
from ringrift_core.errors import StorageError

POLL_S = 5.0
STEP_S = 900.0  # timeout of one pass, including its fetches
FETCHES_PER_PASS = 16  # a short pass lets the next one use newer manifests
FAILED_MAX = 10_000  # how many failed files are remembered

logger = logging.getLogger(__name__)


class DrainHandover:
    """Copies the files that only draining or spot nodes hold, and lists the files that have no second copy."""

    def __init__(self, files: FileExchangeContext, guests: GuestResultHandover) -> None:
        self._guests = guests
        self._files = files
        self._node = files.node
        self._failed: dict[str, None] = {}  # files that could not be fetched; they are tried again after all others
        self.service = periodic_service("HANDOVER", POLL_S, self.copy_at_risk_files, timeout_s=STEP_S)

    async def copy_at_risk_files(self) -> int:
        """Copy files from draining and spot nodes, and return how many arrived.

        This uses the manifests that SHARD_SYNC has already read.
        """
        alive = self._files.live_nodes()
        at_risk_files = await self._find_at_risk_files(alive.without_audited_guests)
        if alive.audited:
            at_risk_files += await self._guests.find_uncopied_results(alive)
        at_risk_files.sort(key=lambda entry: entry[0].sha256 in self._failed)
        return sum([await self._try_fetch(ref, holders) for ref, holders in at_risk_files[:FETCHES_PER_PASS]])

    async def _find_at_risk_files(self, alive: LiveNodes) -> list[tuple[FileRef, list[str]]]:
        leaving = (alive.draining | alive.spot) - {alive.me}
        if not leaving or alive.me not in alive.non_draining:
            return []
        snapshot = await self._files.catalogue.current_snapshot()
        skipped_digests = {ref.sha256 for ref in snapshot.refs} | unneeded_nets(self._node.state)
        files = list[tuple[FileRef, list[str]]]()
        for kind in (file_kind for file_kind in KINDS if file_kind != "shard"):
            holders = self._files.peers.holders_by_digest(kind, among=alive.polled_neighbours)
            at_risk = {
                sha256: holdings
                for sha256, holdings in holders.items()
                if leaving.issuperset(holder_names(holdings))
                and any(self._may_node_supply_file(*holding) for holding in holdings)
            }
            missing = missing_assigned_shards(at_risk, skipped_digests, alive)
            files += ((ref, holder_names(holders[ref.sha256])) for ref in missing)
        return files

    async def list_unreplicated(self, node: str) -> tuple[FileRef, ...] | None:
        """Return the files of a node of which no other node has a lasting copy, or None if their list is not known."""
        if self._files.policy.is_audited_guest(node):
            return await self._guests.list_unreplicated(node)
        sole_copies: tuple[FileRef, ...] = ()
        for pause_s in (0.0, SCAN_S):  # look twice, because a manifest may be SCAN_S old and lack a new file
            await asyncio.sleep(pause_s)
            alive = self._files.live_nodes().without_audited_guests
            await self._files.peers.refresh(alive.nodes)
            # There is no manifest of that node.
            if node != alive.me and node not in self._files.peers.installed_champions:
                return None
            local_refs = (await self._files.catalogue.current_snapshot()).refs
            sole_copies = tuple(self._find_sole_copies(node, local_refs, alive))
            if sole_copies:
                break
        return sole_copies

    def _find_sole_copies(self, node: str, local_refs: Collection[FileRef], alive: LiveNodes) -> Iterator[FileRef]:
        unneeded = unneeded_nets(self._node.state).union(self._files.table.rejected)
        peers = self._files.peers
        refs_by_holder = {
            sha256: dict(holdings) for kind in KINDS for sha256, holdings in peers.holders_by_digest(kind).items()
        }
        for ref in local_refs:
            refs_by_holder.setdefault(ref.sha256, {})[alive.me] = ref
        lasting_nodes = alive.nodes - alive.draining - {node}
        lasting_nodes = (lasting_nodes - alive.guests) or lasting_nodes  # guests count only if there is no other node
        return (
            refs[node]
            for sha256, refs in refs_by_holder.items()
            if node in refs
            and sha256 not in unneeded
            and not lasting_nodes & refs.keys()
            and self._may_node_supply_file(node, refs[node])
        )

    async def _try_fetch(self, ref: FileRef, holders: list[str]) -> bool:
        self._failed.pop(ref.sha256, None)
        try:
            await self._files.fetcher.fetch(ref.sha256, ref.kind, ref.game, holders, ref)
        except (FetchError, StorageError) as error:
            logger.warning("HANDOVER: %s", error)
            if len(self._failed) < FAILED_MAX:
                self._failed[ref.sha256] = None
            return False
        return True

    def _may_node_supply_file(self, node: str, ref: FileRef) -> bool:
        """Return whether a file may be copied from a node.

        A guest may supply shards and the nets that the state knows. It may supply results only if it may play
        gauntlets.
        """
        if not self._node.state.is_guest(node) or ref.kind == "shard":
            return True
        if ref.kind == "net":
            return ref.sha256 in self._node.state.learner(ref.game).nets
        trust = TrustPolicy.from_settings(self._node.settings)
        return not trust.refusal_reason(self._node.state.origin(node), "gauntlet")
