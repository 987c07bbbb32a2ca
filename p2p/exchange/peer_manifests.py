"""PeerManifestCache: tracks the files that the other nodes report holding, with small requests.

A node whose files are unchanged responds with its root digest alone, else with what has changed. If that, added to what
is known, gives the reported root, nothing more is requested; otherwise the whole list is, page by page. The reports
only serve as hints where to request a file.

A node polls the manifests of its neighbours all the time; in a small cluster these are all others. It reads further
ones only when it needs them, as for a training, and forgets them when it has not needed them for a while.

Manifests are bounded, for each node and for all together: of a longer one the newest files are known. Guests may list
fewer, since other nodes copy what they make.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from pydantic import ValidationError

from managers.cluster.download_reports import PendingNetDownload, Receipts
from managers.files.file_ref import FileKind, FileRef
from p2p.exchange.manifests import PAGE_MAX, GuestWithdrawal, ManifestPage, compute_root_digest
from p2p.transport.client.signed_calls import CallError, SignedClient

REQUEST_S = 10.0  # for a page
PAGE_BYTES_MAX = 1000 * PAGE_MAX
REQUESTS_MAX = 8  # nodes at once
SILENT_MAX = 64  # silent nodes whose last manifest is kept
TRUSTED_PASSES = 60  # requests that are skipped in a row while gossip reports no change in a node's files
UNUSED_PASSES = 240  # after which the lists of nodes that are not neighbours are forgotten
BACKOFF_PASSES = 12  # for which a node is skipped after its manifest took too long
MISMATCHES_MAX = 3  # whole lists of a node in a row that do not fit; after that it is read only every TRUSTED_PASSES

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ManifestLimits:
    """How much is remembered of what nodes list; a file takes 2 to 4 kB of memory."""

    files_max: int  # of one node
    all_max: int  # of all nodes together; each may list its equal share in any case
    list_s: float  # for the whole list of a node, so that a slow one does not delay the others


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
        """Return the manifest with the newest files, `limit` of them."""
        if len(self.refs) <= limit:
            return self
        newest = sorted(self.refs.values(), key=lambda ref: ref.newest_first_key)[:limit]
        return replace(self, refs={ref.sha256: ref for ref in newest}, is_truncated=True)

    def apply_page(self, page: ManifestPage) -> "PeerManifest | None":
        """Return the manifest with what has changed, or with a first page added; None when more pages are needed."""
        if (page.root, page.champions, page.awaited) == (self.root, self.champions, self.awaited):
            return self
        refs = {**self.refs, **{ref.sha256: ref for ref in page.refs}}
        for sha256 in page.gone:
            refs.pop(sha256, None)
        fits = page.since is not None if self.is_truncated else compute_root_digest(refs.values()) == page.root
        if page.root != self.root and not fits:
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
        on_withdrawn: Callable[[Mapping[str, GuestWithdrawal]], None] = lambda _withdrawn: None,
    ) -> None:
        """`others` gives the nodes that are alive, without this one.

        `digest_of` gives a digest that changes with the files of a node, from gossip; "" if there is none.
        `champions` gives the champions that every node should install, by configuration.
        `on_withdrawn` gets what nodes that are not guests report of withdrawals; it may block on the disk.
        """
        self._on_withdrawn = on_withdrawn
        self._calls = calls
        self._others = others
        self._is_guest = is_guest
        self._manifests: dict[str, PeerManifest] = {}
        self._silent: dict[str, PeerManifest] = {}  # the last manifests of silent nodes
        self._digest_of = digest_of
        self._champions = champions
        self._digests: dict[str, str] = {}  # as they were when each node was last polled
        self._skipped: dict[str, int] = {}
        self._mismatches: dict[str, tuple[int, int]] = {}  # mismatched manifests in a row, and passes since then
        self._backoff: dict[str, int] = {}  # passes in which a slow node is skipped
        self._nodes_by_limits: dict[ManifestLimits, set[str]] = {}  # the other nodes, as of the last refresh
        self._neighbours: Collection[str] = ()  # as of the last pass
        self._unused: dict[str, int] = {}  # passes since each list was last needed
        self._receipts: dict[str, ManifestPage] = {}  # the latest response with receipts, by neighbour
        self._slots = asyncio.Semaphore(REQUESTS_MAX)
        self.version = 0  # grows whenever the files or the set of nodes change

    async def poll_neighbours(self, neighbours: Collection[str]) -> None:
        """Poll the neighbours for changes; call it in every pass."""
        self._unused = {node: passes + 1 for node, passes in self._unused.items() if passes < UNUSED_PASSES}
        await self.refresh(neighbours)
        self._neighbours = neighbours
        self._manifests = {node: it for node, it in self._manifests.items() if node in self._unused}
        polled = {node: manifest for node, manifest in self._manifests.items() if node in neighbours}
        self._receipts = {node: page for node, page in self._receipts.items() if node in polled}
        async with asyncio.TaskGroup() as group:
            for node, manifest in polled.items():
                if manifest.champions != (self._receipts[node].champions if node in self._receipts else {}):
                    group.create_task(self._fetch_download_receipts(node, manifest))

    async def _fetch_download_receipts(self, node: str, manifest: PeerManifest) -> None:
        """Receipts are requested once per champion, so that the regular responses stay short."""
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
        """Poll some nodes for changes, by default all others; the manifest of one that is silent is kept."""
        others = frozenset(self._others())
        before = self._manifests.copy()
        for silent in self._manifests.keys() - others:
            last = self._manifests.pop(silent)
            if silent in self._neighbours:  # only of these it is known where the copies are
                self._silent[silent] = last
        self._silent = {node: it for node, it in self._silent.items() if node not in others}
        while len(self._silent) > SILENT_MAX or _count_files(self._silent.values()) > OWN_NODE_LIMITS.all_max:
            del self._silent[next(iter(self._silent))]
        self._digests = {node: it for node, it in self._digests.items() if node in others}
        self._mismatches = {node: it for node, it in self._mismatches.items() if node in others}
        self._nodes_by_limits = {
            limits: {it for it in others if self._limits_for_node(it) is limits}
            for limits in (OWN_NODE_LIMITS, GUEST_LIMITS)
        }
        polled = others if nodes is None else others.intersection(nodes)
        self._unused |= dict.fromkeys(polled, 0)
        async with asyncio.TaskGroup() as group:
            for node in sorted(polled, key=self._manifests.__contains__):  # unknown lists first, in case of a timeout
                group.create_task(self._refresh_node(node))
        after = self._manifests
        if before.keys() != after.keys() or any(after[it].refs is not before[it].refs for it in before):
            self.version += 1

    @property
    def installed_champions(self) -> Mapping[str, Mapping[str, str]]:
        """The champions that each node has installed and verified, by node and configuration."""
        return {node: known.champions for node, known in self._manifests.items()}

    @property
    def awaited_champions(self) -> Mapping[str, Mapping[str, PendingNetDownload]]:
        """The champions that each node has not installed yet, by node and digest."""
        return {node: known.awaited for node, known in self._manifests.items()}

    def files_on_silent_nodes(self, members: Collection[str]) -> dict[str, Collection[FileRef]]:
        """Return the last known files of the silent nodes among `members`."""
        return {node: it.refs.values() for node, it in self._silent.items() if node in members}

    def files_on_node(self, node: str) -> Mapping[str, FileRef]:
        """Return the files that a node reports holding, by digest."""
        return self._manifests.get(node, PeerManifest()).refs

    def holders(self, sha256: str) -> tuple[str, ...]:
        """Return the nodes that report holding a file."""
        return tuple(node for node, known in tuple(self._manifests.items()) if sha256 in known.refs)

    def holders_of_digest_prefix(self, stem: str) -> tuple[str, ...]:
        """Return the nodes that report holding a file whose digest begins with `stem`."""
        return tuple(dict.fromkeys(node for node, ref in self._iter_peer_files() if ref.sha256.startswith(stem)))

    def holders_by_digest(
        self, kind: FileKind, game: str | None = None, among: Collection[str] | None = None
    ) -> dict[str, list[tuple[str, FileRef]]]:
        """Return the files of a kind with the nodes that hold them, guests last, by digest; `among` some nodes only."""
        found: dict[str, list[tuple[str, FileRef]]] = {}
        for node, ref in self._iter_peer_files(among):
            if ref.kind == kind and game in {None, ref.game}:
                found.setdefault(ref.sha256, []).append((node, ref))
        return found

    def find_by_digest_prefix(self, kind: FileKind, game: str, stem: str) -> tuple[FileRef, tuple[str, ...]] | None:
        """Find a file by the first digits of its digest; return it and the nodes that hold it."""
        for node, ref in self._iter_peer_files():
            if (ref.kind, ref.game) == (kind, game) and ref.sha256.startswith(stem):
                return ref, (node, *(other for other in self.holders(ref.sha256) if other != node))
        return None

    def _iter_peer_files(self, among: Collection[str] | None = None) -> Iterator[tuple[str, FileRef]]:
        manifests = tuple(self._manifests.items())  # a copy, since other threads may read it, too
        for node, known in sorted(manifests, key=lambda it: self._is_guest(it[0])):
            for ref in known.refs.values() if among is None or node in among else ():
                yield node, ref

    async def _refresh_node(self, node: str) -> None:
        if (left := self._backoff.pop(node, 0)) > 0:
            self._backoff[node] = left - 1
            return
        known = self._manifests.get(node, PeerManifest())
        digest = self._digest_of(node)
        skipped = self._skipped.get(node, 0)
        is_known = known.root and digest and self._digests.get(node) == digest
        is_complete = self._champions().items() <= known.champions.items()  # else it says how far its downloads are
        if is_known and is_complete and skipped < TRUSTED_PASSES:
            self._skipped[node] = skipped + 1
            return
        self._skipped[node] = 0
        self._digests[node] = digest
        async with self._slots:
            try:
                async with asyncio.timeout(self._limits_for_node(node).list_s):
                    found = await self._fetch_changes(node, known) or await self._refetch_with_backoff(node, known)
            except CallError as error:
                logger.info("cannot fetch the manifest of %s: %s", node, error)
            except TimeoutError:
                self._backoff[node] = BACKOFF_PASSES
                logger.warning("%s is too slow to list its files; skipping it temporarily", node)
            except ValidationError:
                logger.warning("the manifest of %s is invalid", node)
            else:
                limit = self._file_limit_for_node(node)
                self._manifests[node] = await asyncio.to_thread(found.truncate, limit)
                if self._manifests[node].is_truncated and not known.is_truncated:
                    logger.warning("%s lists more than %d files: the oldest are ignored", node, limit)

    def _file_limit_for_node(self, node: str) -> int:
        limits = self._limits_for_node(node)
        alike = self._nodes_by_limits.get(limits, set()) - {node}
        known = _count_files(it for name, it in self._manifests.items() if name in alike)
        return min(limits.files_max, max(limits.all_max - known, limits.all_max // (len(alike) + 1)))

    async def _fetch_changes(self, node: str, known: PeerManifest) -> PeerManifest | None:
        """The manifest of a node that was known before; None when its whole list is needed."""
        root = known.root
        page = await self._fetch_page(node, f"/manifest?unless={root}&since={root}" if root else "/manifest")
        return await asyncio.to_thread(known.apply_page, page)  # it computes a digest over the whole list

    async def _refetch_with_backoff(self, node: str, known: PeerManifest) -> PeerManifest:
        """The whole list, or what is known if the last ones did not fit their roots or had no end."""
        mismatches, waited = self._mismatches.get(node, (0, 0))
        if mismatches >= MISMATCHES_MAX and waited < TRUSTED_PASSES:
            self._mismatches[node] = mismatches, waited + 1
            return known
        found = await self._fetch_full_manifest(node)
        self._mismatches[node] = (mismatches + 1, 0) if found.is_truncated or not found.root else (0, 0)
        return found

    async def _fetch_full_manifest(self, node: str) -> PeerManifest:
        """The whole list, page by page, and then what has changed since its first page."""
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
        found = await self._fetch_changes(node, PeerManifest(root, refs, page.champions))
        if found is not None and await asyncio.to_thread(compute_root_digest, found.refs.values()) == found.root:
            return found
        return PeerManifest("", refs, page.champions, page.awaited)

    async def _fetch_page(self, node: str, path: str) -> ManifestPage:
        content = await self._calls.request(node, "GET", path, timeout_s=REQUEST_S, bytes_max=PAGE_BYTES_MAX)
        page = await asyncio.to_thread(ManifestPage.model_validate_json, content)
        if page.withdrawn and not self._is_guest(node):
            await asyncio.to_thread(self._on_withdrawn, page.withdrawn)
        return page

    def _limits_for_node(self, node: str) -> ManifestLimits:
        return GUEST_LIMITS if self._is_guest(node) else OWN_NODE_LIMITS


def _count_files(manifests: Iterable[PeerManifest]) -> int:
    return sum(len(it.refs) for it in manifests)
