"""Messages about the files of a node: manifest pages and deltas, root digests, chunk lists. Pure.

The types check what another node reports; beyond that it is not trusted, and whoever fetches a file verifies it.
"""

import hashlib
import re
from bisect import bisect_right
from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Annotated

from pydantic import AfterValidator, Field

from managers.cluster.download_reports import NetDownloadReceipt, PendingNetDownload
from managers.cluster.heartbeat_table import CHAMPIONS_MAX
from managers.files.file_ref import SIZE_MAX, BasePeerMessage, FileRef
from managers.state.printable_line import Line
from managers.state.records.base import Digest, Game, Time
from managers.state.records.tokens import GUEST_NAME
from managers.state.records.withdrawals import WITHDRAWALS_MAX
from ringrift_core.blob_digest import CHUNK_BYTES

NET_CHUNK_BYTES = 1 << 17  # chunks of nets: small, because each node passes them on to the next
CHUNK_BYTES_MIN = 1 << 16  # bytes of the smallest chunks that a node can request
CHUNKS_MAX = SIZE_MAX // CHUNK_BYTES_MIN
PAGE_MAX = 500  # references in a page
CURSOR = re.compile(r"(\d{1,12})-([0-9a-f]{64})")
CHANGES_MAX = 256  # how many changes of the list are remembered; most are a second apart


class RunCopyRef(BasePeerMessage):
    """A copy of a training run that a node holds."""

    sha256: Digest
    size_bytes: Annotated[int, Field(ge=1, le=SIZE_MAX)]
    step: Annotated[int, Field(ge=1, lt=1 << 31)]  # the training step at which the copy was saved


class GuestWithdrawal(BasePeerMessage):
    """The latest decision on a guest: its games are not used, or with an empty reason, they are used again."""

    at: Time
    why: Line = ""

    @property
    def is_withdrawn(self) -> bool:
        """False if the decision reinstates the guest."""
        return bool(self.why)


def _drop_invalid_names(withdrawals: dict[str, GuestWithdrawal]) -> dict[str, GuestWithdrawal]:
    return {guest: withdrawal for guest, withdrawal in withdrawals.items() if GUEST_NAME.fullmatch(guest)}


Withdrawals = Annotated[
    dict[str, GuestWithdrawal], Field(max_length=WITHDRAWALS_MAX), AfterValidator(_drop_invalid_names)
]


class ManifestPage(BasePeerMessage):
    """A page of the files that a node holds, newest first; `root` is the digest over all of them.

    With `since` it has what is new since the list had that root, and the digests of what is gone.
    """

    root: Digest
    total: Annotated[int, Field(ge=0)]
    refs: Annotated[tuple[FileRef, ...], Field(max_length=PAGE_MAX)] = ()
    next: str | None = None  # the cursor of the next page
    since: Digest | None = None
    gone: Annotated[tuple[Digest, ...], Field(max_length=PAGE_MAX)] = ()
    champions: dict[Game, Digest] = Field(default_factory=dict)  # installed there and verified, by configuration
    awaited: dict[str, PendingNetDownload] = Field(default_factory=dict)  # champions that are not installed there yet
    receipts: dict[Digest, NetDownloadReceipt] = Field(  # how the `champions` were downloaded; sent only on request
        default_factory=dict, max_length=CHAMPIONS_MAX, exclude_if=lambda receipts: not receipts
    )


class ChunkDigestList(BasePeerMessage):
    """The size of a file and the digests of its chunks."""

    size_bytes: Annotated[int, Field(ge=1, le=SIZE_MAX)]
    chunks: Annotated[tuple[Digest, ...], Field(min_length=1, max_length=CHUNKS_MAX)]
    chunk_bytes: Annotated[int, Field(ge=CHUNK_BYTES_MIN, le=CHUNK_BYTES)] = CHUNK_BYTES

    @property
    def chunk_count_fits_size(self) -> bool:
        """Whether the number of chunks fits the size."""
        return len(self.chunks) == -(-self.size_bytes // self.chunk_bytes)

    @property
    def digest(self) -> str:
        """The digest over the chunk digests, as in `FileRef.chunks`."""
        return hashlib.sha256(b"".join(map(bytes.fromhex, self.chunks))).hexdigest()


def compute_root_digest(refs: Iterable[FileRef]) -> str:
    """Return one digest for a set of references, independent of their order."""
    lines = sorted(f"{ref.kind} {ref.sha256}\n" for ref in refs)
    return hashlib.sha256("".join(lines).encode()).hexdigest()


def paginate_refs(
    refs: Sequence[FileRef], cursor: str | None, limit: int = PAGE_MAX
) -> tuple[tuple[FileRef, ...], str | None]:
    """Return a page of sorted references and the cursor of the next page.

    Raises ValueError for an invalid cursor. A cursor never expires: its page begins with whatever follows it now.
    """
    first = 0
    if cursor is not None:
        match = CURSOR.fullmatch(cursor)
        if match is None:
            raise ValueError("invalid cursor for this list")
        first = bisect_right(refs, (-int(match[1]), match[2]), key=lambda ref: ref.newest_first_key)
    page = tuple(refs[first : first + limit])
    has_more = first + limit < len(refs)
    return page, f"{page[-1].at}-{page[-1].sha256}" if has_more else None


@dataclass(frozen=True, slots=True)
class ManifestDelta:
    """How one list became the next one."""

    before: str  # the list's root before the change
    new: tuple[FileRef, ...]
    gone: tuple[str, ...]  # digests


class ManifestChangeLog:
    """The recent changes to a node's list of files, oldest first."""

    def __init__(self) -> None:
        self._changes: deque[ManifestDelta] = deque(maxlen=CHANGES_MAX)

    def add(self, root: str, before: Iterable[FileRef], after: Iterable[FileRef]) -> None:
        """Remember a change. `root` is that of the list before it."""
        old, new = ({ref.sha256: ref for ref in refs} for refs in (before, after))
        changed = tuple(ref for sha256, ref in new.items() if old.get(sha256) is not ref)
        self._changes.append(ManifestDelta(root, changed, tuple(old.keys() - new.keys())))

    def delta_since(self, root: str) -> ManifestDelta | None:
        """Return everything that has changed since a list had this root.

        Returns None if the log does not reach back that far, or if the changes do not fit on one page.
        """
        changes = list(self._changes)
        added_refs = dict[str, FileRef]()
        removed_digests = set[str]()
        first = next((i for i in reversed(range(len(changes))) if changes[i].before == root), None)
        if first is None:
            return None

        for change in changes[first:]:
            added_refs |= {ref.sha256: ref for ref in change.new}
            removed_digests |= set(change.gone)
            removed_digests -= {ref.sha256 for ref in change.new}
            for sha256 in change.gone:
                added_refs.pop(sha256, None)
        return (
            None
            if max(len(added_refs), len(removed_digests)) > PAGE_MAX
            else ManifestDelta(root, tuple(added_refs.values()), tuple(removed_digests))
        )
