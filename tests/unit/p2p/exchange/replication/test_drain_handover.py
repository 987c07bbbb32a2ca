"""What only nodes have that may soon be gone is copied, and what only one node has is found."""

from collections.abc import Sequence
from types import SimpleNamespace

import pytest

from managers.files.file_ref import FileKind, FileRef
from p2p.exchange.replication import drain_handover
from p2p.exchange.replication.drain_handover import DrainHandover
from p2p.exchange.replication.placement import LiveNodes
from p2p.exchange.transfer.parallel_download import FetchError
from ringrift_core.config.schema import Settings
from tests.support.builders.cluster_state import StateBuilder
from tests.support.nodes.lone_node import StubNode
from tests.support.system.virtual_time import run_virtual

ALL = frozenset("abc")


def ref(name: str, kind: FileKind = "net") -> FileRef:
    return FileRef(kind=kind, game="hex8_2p", sha256=name * 64, size_bytes=5, chunks=name * 64, at=1, own=True)


class Files:
    """Files by node, as node b sees them."""

    def __init__(self, alive: LiveNodes, **files: Sequence[FileRef]) -> None:
        self.files = {node: [*held] for node, held in files.items()}
        self.alive = alive
        self.broken: set[str] = set()
        self.fetched: list[str] = []
        self.cluster = StateBuilder("a")
        for name in sorted({"a", *alive.nodes}):
            self.cluster.join(name)
        node = StubNode(self.cluster, "b", settings=Settings())
        parts = SimpleNamespace(node=node, catalogue=self, peers=self, fetcher=self, live_nodes=lambda: self.alive)
        parts.policy, parts.table = SimpleNamespace(is_audited_guest=lambda _: False), SimpleNamespace(rejected={})
        self.handover = DrainHandover(parts, None)  # type: ignore[arg-type]

    async def current_snapshot(self) -> object:
        """Of the catalogue."""
        return SimpleNamespace(refs=tuple(self.files.get("b", ())))

    async def refresh(self, _nodes) -> None:
        """At the manifests."""

    @property
    def installed_champions(self) -> dict[str, dict[str, str]]:
        return {node: {} for node in self.files if node != "b"}

    def holders_by_digest(self, kind: FileKind, among: object = None) -> dict[str, list[tuple[str, FileRef]]]:
        places: dict[str, list[tuple[str, FileRef]]] = {}
        for node, held in self.files.items():
            for it in held:
                if node != "b" and it.kind == kind:
                    places.setdefault(it.sha256, []).append((node, it))
        return places

    async def fetch(self, sha256: str, kind: FileKind, game: str, holders: list[str], found: FileRef) -> None:
        self.fetched.append(sha256[0])
        if sha256[0] in self.broken:
            raise FetchError("nobody sends it")
        self.files.setdefault("b", []).append(found)

    def looks(self) -> str:
        """What one pass asks for."""
        self.fetched = []
        run_virtual(self.handover.copy_at_risk_files())
        return "".join(sorted(self.fetched))

    def list_unreplicated(self, node: str) -> str | None:
        found = run_virtual(self.handover.list_unreplicated(node))
        return None if found is None else "".join(sorted(it.sha256[0] for it in found))


@pytest.mark.parametrize("leaving", ["draining", "spot"])
def test_what_only_a_node_has_that_may_soon_be_gone_is_copied(leaving: str):
    alive = LiveNodes("b", frozenset("ab"), **{leaving: frozenset("a")})
    files = Files(alive, a=[ref("1"), ref("2", "gauntlet"), ref("3", "shard"), ref("4")], b=[ref("4")])
    assert files.looks() == "12", "shards are copied by SHARD_SYNC"
    assert files.looks() == ""


def test_nets_of_nodes_that_stay_are_not_copied():
    assert Files(LiveNodes("b", ALL), a=[ref("1")]).looks() == ""
    assert Files(LiveNodes("b", ALL, draining=frozenset("a")), a=[ref("1")], c=[ref("1")]).looks() == ""
    assert Files(LiveNodes("b", ALL, draining=frozenset("ab")), a=[ref("1")]).looks() == "", "b is leaving too"


def test_nets_that_nobody_needs_may_get_lost(monkeypatch: pytest.MonkeyPatch):
    files = Files(LiveNodes("b", frozenset("ab"), draining=frozenset("a")), a=[ref("1"), ref("2")])
    monkeypatch.setattr(drain_handover, "unneeded_nets", lambda _state: frozenset({"1" * 64}))
    assert files.list_unreplicated("a") == "2"
    assert files.looks() == "2"


def test_a_file_that_cannot_be_fetched_holds_up_no_other():
    files = Files(LiveNodes("b", frozenset("ab"), draining=frozenset("a")), a=[ref("1"), ref("2")])
    files.broken = {"1"}
    assert files.looks() == "12"
    files.files["a"].append(ref("3"))
    run_virtual(files.handover.copy_at_risk_files())
    assert files.fetched[-2:] == ["3", "1"]


def test_what_only_one_node_has_is_found():
    files = Files(LiveNodes("b", ALL), a=[ref("1"), ref("2"), ref("3", "shard")], b=[ref("2"), ref("4")], c=[])
    assert (
        files.list_unreplicated("a"),
        files.list_unreplicated("b"),
        files.list_unreplicated("c"),
        files.list_unreplicated("d"),
    ) == ("13", "4", "", None)
    files.alive = LiveNodes("b", ALL, draining=frozenset("b"))
    assert files.list_unreplicated("a") == "123", "the copy of b does not last"


@pytest.mark.parametrize(("guest", "copied"), [("guest.00123456", "1"), ("guest.12345678", "134")])
def test_a_guest_hands_over_only_what_its_jobs_can_have_made(guest: str, copied: str):
    alive = LiveNodes("b", frozenset({"b", guest}), spot=frozenset({guest}), guests=frozenset({guest}))
    files = Files(alive, **{guest: [ref("1"), ref("2"), ref("3", "match"), ref("4", "gauntlet")]})
    files.cluster.train_net("1" * 64)
    assert files.list_unreplicated(guest) == copied
    assert files.looks() == copied
    assert files.list_unreplicated(guest) == "", "its machine may be switched off"
