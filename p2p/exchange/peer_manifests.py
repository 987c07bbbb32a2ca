"""PeerManifestCache: tracks the files that the other nodes report holding, with small requests.

A node responds with its root digest, and with the changes to its list if there are any. If applying these changes to
the cached list gives the reported root, nothing more is requested. Otherwise the whole list is fetched, page by page.
The lists are only hints about where to request a file.

A node polls the manifests of its neighbours all the time; in a small cluster these are all others. It reads further
ones only when it needs them, as for a training, and forgets them when it has not needed them for a while.

The number of cached files is limited, per node and in total. Of a longer manifest, only the newest files are kept. The
limits for guests are lower, since other nodes copy what guests make.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from pydantic import ValidationError

from managers.cluster.download_reports import PendingNetDownload, Receipts
from managers.files.file_ref import FileKind, FileRef
from p2p.exchange.manifests import PAGE_MAX, ManifestPage, compute_root_digest
from p2p.transport.client.signed_calls import CallError, SignedClient

REQUEST_S = 10.0  # timeout for one page
PAGE_BYTES_MAX = 1000 * PAGE_MAX
REQUESTS_MAX = 8  # how many nodes are polled at once
SILENT_MAX = 64  # silent nodes whose last manifest is kept
TRUSTED_PASSES = 60  # requests that are skipped in a row while gossip reports no change in a node's files
UNUSED_PASSES = 240  # the list of a node that is not a neighbour is forgotten after this many passes without use
BACKOFF_PASSES = 12  # how long a node is skipped after its manifest took too long
MISMATCHES_MAX = 3  # after this many inconsistent full lists in a row, a node's list is read only every TRUSTED_PASSES

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ManifestLimits:
    """How much is remembered of what nodes list; a file takes 2 to 4 kB of memory."""

    files_max: int  # limit for one node
    all_max: int  # limit for all nodes together; each may list its equal share in any case
    list_s: float  # timeout for a node's whole list, so that a slow node does not delay the others


OWN_NODE_LIMITS = ManifestLimits(files_max=200_000, all_max=1_000_000, list_s=300.0)
GUEST_LIMITS = ManifestLimits(files_max=20_000, all_max=200_000, list_s=20.0)


@dataclass(frozen=True, slots=True)
class PeerManifest:
    """The files that one node reports. Pure."""

    root: str = ""
    refs: Mapping[str, FileRef] = field(default_factory=dict)  # by digest
    champions: Mapping[str, str] = field(default_factory=dict)
    awaited: Mapping[str, PendingNetDownload] = field(default_factory=dict)  # champions not installed there yet
    is_truncated: bool = False  # it lists more files than are remembered

    def truncate(self, limit: int) -> "PeerManifest":
        """Return a manifest with only the newest `limit` files."""
        if len(self.refs) <= limit:
            return self
        newest = sorted(self.refs.values(), key=lambda ref: ref.newest_first_key)[:limit]
        return replace(self, refs={ref.sha256: ref for ref in newest}, is_truncated=True)

    def apply_page(self, page: ManifestPage) -> "PeerManifest | None":
        """Apply a page of changes or a first page. Return None if the result is not the node's complete list."""
        if (page.root, page.champions, page.awaited) == (self.root, self.champions, self.awaited):
            return self
        refs = {**self.refs, **{ref.sha256: ref for ref in page.refs}}
        for sha256 in page.gone:
            refs.pop(sha256, None)

        # A truncated list cannot be checked against the root, so any delta is accepted.
        is_consistent = page.since is not None if self.is_truncated else compute_root_digest(refs.values()) == page.root
        if page.root != self.root and not is_consistent:
            return None
        files = refs if page.refs or page.gone else self.refs
        return PeerManifest(page.root, files, page.champions, page.awaited, self.is_truncated)


class PeerManifestCache:
    """The manifests of the other nodes, as of the last `refresh`."""

    def __init__(
        self,
        calls: SignedClient,
        others: Callable[[], Collection[str]],
        is_guest: Callable[[str], bool],
        digest_of: Callable[[str], str] = lambda _: "",
        champions: Callable[[], Mapping[str, str]] = dict,
    ) -> None:
        """Create an empty cache.

        `others` gives the nodes that are alive, without this one. `digest_of` gives a digest that changes with the
        files of a node, from gossip; "" if there is none. `champions` gives the champions that every node should
        install, by configuration.
        """
        self._calls = calls
        self._others = others
        self._is_guest = is_guest
        self._manifests: dict[str, PeerManifest] = {}
        self._silent: dict[str, PeerManifest] = {}  # the last manifests of silent nodes
        self._digest_of = digest_of
        self._champions = champions
        self._digests: dict[str, str] = {}  # the gossiped digest of each node's files, if its last poll succeeded
        self._skipped: dict[str, int] = {}  # polls skipped in a row, by node
        self._mismatches: dict[str, tuple[int, int]] = {}  # mismatched manifests in a row, and passes since then
        self._backoff: dict[str, int] = {}  # passes in which a slow node is skipped
        self._nodes_by_limits: dict[ManifestLimits, set[str]] = {}  # the other nodes, as of the last refresh
        self._neighbours: Collection[str] = ()  # as of the last pass
        self._unused: dict[str, int] = {}  # passes since each list was last needed
        self._receipts: dict[str, ManifestPage] = {}  # the latest response with receipts, by neighbour
        self._unreachable = set[str]()  # nodes whose latest poll has failed
        self._slots = asyncio.Semaphore(REQUESTS_MAX)
        self.version = 0  # grows whenever the files or the set of nodes change

    async def poll_neighbours(self, neighbours: Collection[str]) -> None:
        """Poll the neighbours for changes. Call it in every pass."""
        self._unused = {node: passes + 1 for node, passes in self._unused.items() if passes < UNUSED_PASSES}
        await self.refresh(neighbours)
        self._neighbours = neighbours
        self._manifests = {node: manifest for node, manifest in self._manifests.items() if node in self._unused}

        polled = {node: manifest for node, manifest in self._manifests.items() if node in neighbours}
        self._receipts = {node: page for node, page in self._receipts.items() if node in polled}
        async with asyncio.TaskGroup() as group:
            for node, manifest in polled.items():
                if manifest.champions != (self._receipts[node].champions if node in self._receipts else {}):
                    group.create_task(self._fetch_download_receipts(node, manifest))

    async def _fetch_download_receipts(self, node: str, manifest: PeerManifest) -> None:
        """Fetch how a node has downloaded its champions. A separate request keeps the regular responses short."""
        path = f"/manifest?unless={manifest.root}&since={manifest.root}&receipts=1"
        try:
            async with self._slots:
                page = await self._fetch_page(node, path)
        except (CallError, ValidationError) as error:
            logger.info("cannot fetch the receipts of %s: %s", node, error)
        else:
            self._receipts = {**self._receipts, node: page}  # a new dict, because the status reads it in a thread

    @property
    def download_receipts(self) -> Mapping[str, Receipts]:
        """How each neighbour has downloaded its champions."""
        return {node: page.receipts for node, page in self._receipts.items()}

    async def refresh(self, nodes: Collection[str] | None = None) -> None:
        """Poll some nodes for changes, by default all others. The manifest of one that is silent is kept."""
        others = frozenset(self._others())
        old_manifests = self._manifests.copy()

        # Set aside the manifests of nodes that have gone silent, and forget what else is known about them.
        for silent in self._manifests.keys() - others:
            last_manifest = self._manifests.pop(silent)
            if silent in self._neighbours:  # the places of copies are known only for neighbours
                self._silent[silent] = last_manifest
        self._silent = {node: manifest for node, manifest in self._silent.items() if node not in others}
        while len(self._silent) > SILENT_MAX or _count_files(self._silent.values()) > OWN_NODE_LIMITS.all_max:
            del self._silent[next(iter(self._silent))]
        self._unreachable &= others
        self._digests = {node: digest for node, digest in self._digests.items() if node in others}
        self._mismatches = {node: counts for node, counts in self._mismatches.items() if node in others}
        self._nodes_by_limits = {
            limits: {other for other in others if self._limits_for_node(other) is limits}
            for limits in (OWN_NODE_LIMITS, GUEST_LIMITS)
        }

        polled = others if nodes is None else others.intersection(nodes)
        self._unused |= dict.fromkeys(polled, 0)
        async with asyncio.TaskGroup() as group:
            for node in sorted(polled, key=self._manifests.__contains__):  # unknown lists first, in case of a timeout
                group.create_task(self._refresh_node(node))

        new_manifests = self._manifests
        if old_manifests.keys() != new_manifests.keys() or any(
            new_manifests[name].refs is not old_manifests[name].refs for name in old_manifests
        ):
            self.version += 1

    @property
    def installed_champions(self) -> Mapping[str, Mapping[str, str]]:
        """The champions that each node has installed and verified, by node and configuration."""
        return {node: manifest.champions for node, manifest in self._manifests.items()}

    @property
    def awaited_champions(self) -> Mapping[str, Mapping[str, PendingNetDownload]]:
        """The champions that each node has not installed yet, by node and digest."""
        return {node: manifest.awaited for node, manifest in self._manifests.items()}

    def files_on_silent_nodes(self, members: Collection[str]) -> dict[str, Collection[FileRef]]:
        """Return the last known files of the silent nodes among `members`."""
        return {node: manifest.refs.values() for node, manifest in self._silent.items() if node in members}

    def files_on_node(self, node: str) -> Mapping[str, FileRef]:
        """Return the files that a node reports holding, by digest."""
        return self._manifests.get(node, PeerManifest()).refs

    def holders(self, sha256: str) -> tuple[str, ...]:
        """Return the nodes that report holding a file."""
        return tuple(node for node, manifest in tuple(self._manifests.items()) if sha256 in manifest.refs)

    def holders_of_digest_prefix(self, stem: str) -> tuple[str, ...]:
        """Return the nodes that report holding a file whose digest begins with `stem`."""
        return tuple(dict.fromkeys(node for node, ref in self._iter_peer_files() if ref.sha256.startswith(stem)))

    def holders_by_digest(
        self, kind: FileKind, game: str | None = None, among: Collection[str] | None = None
    ) -> dict[str, list[tuple[str, FileRef]]]:
        """Return the holders of each file of a kind, by digest, with guests last. `among` limits the nodes."""
        holders: dict[str, list[tuple[str, FileRef]]] = {}
        for node, ref in self._iter_peer_files(among):
            if ref.kind == kind and game in {None, ref.game}:
                holders.setdefault(ref.sha256, []).append((node, ref))
        return holders

    def find_by_digest_prefix(self, kind: FileKind, game: str, stem: str) -> tuple[FileRef, tuple[str, ...]] | None:
        """Find a file by the first digits of its digest, and return it and the nodes that hold it."""
        for node, ref in self._iter_peer_files():
            if (ref.kind, ref.game) == (kind, game) and ref.sha256.startswith(stem):
                return ref, (node, *(other for other in self.holders(ref.sha256) if other != node))
        return None

    def _iter_peer_files(self, among: Collection[str] | None = None) -> Iterator[tuple[str, FileRef]]:
        manifests = tuple(self._manifests.items())  # a copy, since other threads may read it, too
        for node, manifest in sorted(manifests, key=lambda entry: self._is_guest(entry[0])):
            for ref in manifest.refs.values() if among is None or node in among else ():
                yield node, ref

    async def _refresh_node(self, node: str) -> None:
        if (passes_left := self._backoff.pop(node, 0)) > 0:
            self._backoff[node] = passes_left - 1
            return

        # Skip the request while gossip reports no change, unless the node is still downloading a champion.
        old_manifest = self._manifests.get(node, PeerManifest())
        digest = self._digest_of(node)
        skipped = self._skipped.get(node, 0)
        is_unchanged = old_manifest.root and digest and self._digests.get(node) == digest
        has_all_champions = self._champions().items() <= old_manifest.champions.items()
        if is_unchanged and has_all_champions and skipped < TRUSTED_PASSES:
            self._skipped[node] = skipped + 1
            return

        self._skipped[node] = 0
        self._digests.pop(node, None)
        async with self._slots:
            try:
                async with asyncio.timeout(self._limits_for_node(node).list_s):
                    manifest = await self._fetch_changes(node, old_manifest)
                    if manifest is None:
                        manifest = await self._refetch_with_backoff(node, old_manifest)
            except CallError as error:
                if node not in self._unreachable:  # a node that waits for a file polls several times a second
                    logger.info("cannot fetch the manifest of %s: %s", node, error)
                self._unreachable.add(node)
            except TimeoutError:
                self._backoff[node] = BACKOFF_PASSES
                logger.warning("%s is too slow to list its files; skipping it temporarily", node)
            except ValidationError:
                logger.warning("the manifest of %s is invalid", node)
            else:
                self._unreachable.discard(node)
                limit = self._file_limit_for_node(node)
                self._manifests[node] = await asyncio.to_thread(manifest.truncate, limit)
                self._digests[node] = digest
                if self._manifests[node].is_truncated and not old_manifest.is_truncated:
                    logger.warning("%s lists more than %d files: the oldest are ignored", node, limit)

    def _file_limit_for_node(self, node: str) -> int:
        """Return how many files a node may list: what others leave of the total, but at least an equal share."""
        limits = self._limits_for_node(node)
        peers_with_same_limits = self._nodes_by_limits.get(limits, set()) - {node}
        their_files = _count_files(
            manifest for name, manifest in self._manifests.items() if name in peers_with_same_limits
        )
        equal_share = limits.all_max // (len(peers_with_same_limits) + 1)
        return min(limits.files_max, max(limits.all_max - their_files, equal_share))

    async def _fetch_changes(self, node: str, old_manifest: PeerManifest) -> PeerManifest | None:
        """Update a node's manifest with one request. Return None if its whole list is needed."""
        root = old_manifest.root
        page = await self._fetch_page(node, f"/manifest?unless={root}&since={root}" if root else "/manifest")
        return await asyncio.to_thread(old_manifest.apply_page, page)  # it computes a digest over the whole list

    async def _refetch_with_backoff(self, node: str, old_manifest: PeerManifest) -> PeerManifest:
        """Fetch a node's whole list. After several inconsistent or endless lists, keep the old one for a while."""
        mismatches, waited = self._mismatches.get(node, (0, 0))
        if mismatches >= MISMATCHES_MAX and waited < TRUSTED_PASSES:
            self._mismatches[node] = mismatches, waited + 1
            return old_manifest
        manifest = await self._fetch_full_manifest(node)
        self._mismatches[node] = (mismatches + 1, 0) if manifest.is_truncated or not manifest.root else (0, 0)
        return manifest

    async def _fetch_full_manifest(self, node: str) -> PeerManifest:
        """Fetch a node's list page by page, and then what has changed since the first page.

        If the result does not match the node's root digest, it gets an empty root, so that it is fetched again.
        """
        refs: dict[str, FileRef] = {}
        cursor = ""
        page = await self._fetch_page(node, "/manifest")
        root = page.root
        limit = self._file_limit_for_node(node)
        for _ in range(limit // PAGE_MAX + 1):
            refs |= {ref.sha256: ref for ref in page.refs}
            if page.next is None or page.next == cursor:
                break
            cursor = page.next
            page = await self._fetch_page(node, f"/manifest?cursor={cursor}")
        else:
            return PeerManifest(root, refs, page.champions, page.awaited, is_truncated=True)

        manifest = await self._fetch_changes(node, PeerManifest(root, refs, page.champions))
        if (
            manifest is not None
            and await asyncio.to_thread(compute_root_digest, manifest.refs.values()) == manifest.root
        ):
            return manifest
        return PeerManifest("", refs, page.champions, page.awaited)

    async def _fetch_page(self, node: str, path: str) -> ManifestPage:
        content = await self._calls.request(node, "GET", path, timeout_s=REQUEST_S, bytes_max=PAGE_BYTES_MAX)
        return await asyncio.to_thread(ManifestPage.model_validate_json, content)

    def _limits_for_node(self, node: str) -> ManifestLimits:
        return GUEST_LIMITS if self._is_guest(node) else OWN_NODE_LIMITS


def _count_files(manifests: Iterable[PeerManifest]) -> int:
    return sum(len(manifest.refs) for manifest in manifests)
