"""ManifestChangeLog: the latest changes of a node's list of files, so that others need not read the whole list. Pure."""

from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass

from managers.files.file_ref import FileRef
from p2p.exchange.refs import PAGE_MAX

CHANGES_MAX = 256  # that are remembered: most come a second after the other


@dataclass(frozen=True, slots=True)
class ManifestDelta:
    """How one list became the next one."""

    before: str  # the root of the list until then
    new: tuple[FileRef, ...]
    gone: tuple[str, ...]  # digests


class ManifestChangeLog:
    """The changes of one list, the latest last."""

    def __init__(self) -> None:
        self._changes: deque[ManifestDelta] = deque(maxlen=CHANGES_MAX)

    def add(self, root: str, before: Iterable[FileRef], after: Iterable[FileRef]) -> None:
        """Remember a change; `root` is that of the list before it."""
        old, new = ({ref.sha256: ref for ref in refs} for refs in (before, after))
        changed = tuple(ref for sha256, ref in new.items() if old.get(sha256) is not ref)
        self._changes.append(ManifestDelta(root, changed, tuple(old.keys() - new.keys())))

    def delta_since(self, root: str) -> ManifestDelta | None:
        """Everything that has changed since a list had this root; None if that is forgotten, or too much for a page."""
        changes, new, gone = list(self._changes), dict[str, FileRef](), set[str]()
        first = next((i for i in reversed(range(len(changes))) if changes[i].before == root), None)
        if first is None:
            return None
        for change in changes[first:]:
            new |= {ref.sha256: ref for ref in change.new}
            gone |= set(change.gone)
            gone -= {ref.sha256 for ref in change.new}
            for sha256 in change.gone:
                new.pop(sha256, None)
        return None if max(len(new), len(gone)) > PAGE_MAX else ManifestDelta(root, tuple(new.values()), tuple(gone))
