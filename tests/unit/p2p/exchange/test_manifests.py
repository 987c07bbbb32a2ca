"""Who knows an earlier list gets what has changed since, and from that has the present one."""

import random

from managers.files.file_ref import FileRef
from p2p.exchange.manifests import (
    CHANGES_MAX,
    PAGE_MAX,
    ManifestChangeLog,
    ManifestPage,
    compute_root_digest,
)
from p2p.exchange.peer_manifests import PeerManifest
from tests.unit.p2p.exchange.test_peer_manifests import ref


class Listed:
    """A list that changes."""

    def __init__(self) -> None:
        self.refs: dict[str, FileRef] = {}
        self.changes = ManifestChangeLog()

    @property
    def root(self) -> str:
        return compute_root_digest(self.refs.values())

    def change(self, new: list[FileRef], gone: list[str]) -> None:
        before = dict(self.refs)
        for sha256 in gone:
            del self.refs[sha256]
        self.refs |= {it.sha256: it for it in new}
        self.changes.add(compute_root_digest(before.values()), before.values(), self.refs.values())

    def page(self, since: str) -> ManifestPage:
        change = self.changes.delta_since(since)
        assert change is not None
        return ManifestPage(root=self.root, total=len(self.refs), refs=change.new, since=since, gone=change.gone)


def test_any_earlier_list_becomes_the_present_one():
    rng, listed, known = random.Random(1), Listed(), []
    for number in range(CHANGES_MAX):
        gone = rng.sample(sorted(listed.refs), k=min(len(listed.refs), rng.randrange(4)))
        listed.change([ref(number % 50), ref(1000 + number)][: rng.randrange(1, 3)], gone)
        known.append(PeerManifest(listed.root, dict(listed.refs)))
    for it in known[:-1]:
        now = it.apply_page(listed.page(it.root))
        assert now is not None
        assert now.refs == listed.refs


def test_what_is_forgotten_or_too_much_is_not_told():
    listed = Listed()
    assert listed.changes.delta_since(listed.root) is None
    first = listed.root
    listed.change([ref(number) for number in range(PAGE_MAX + 1)], [])
    second = listed.root
    assert listed.changes.delta_since(first) is None
    for number in range(CHANGES_MAX):
        listed.change([ref(1000 + number)], [])
    assert listed.changes.delta_since(second) is not None
    listed.change([ref(9999)], [])
    assert listed.changes.delta_since(second) is None
    assert listed.changes.delta_since("") is None
