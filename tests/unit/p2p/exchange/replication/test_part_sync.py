"""A gauntlet learns which parts other nodes play, and plays those itself that cannot be fetched."""

from pathlib import Path

import pytest

from managers.state.commands import Cancel, Complete
from managers.state.records.tasks import GauntletPartOutcome, GauntletPartTask
from p2p.exchange.replication import part_sync
from p2p.exchange.replication.part_sync import FETCH_S, TRIES_MAX
from ringrift_core.evaluation.gate.offer_file import read_delegated_chunks
from tests.support.builders.cluster_state import GAME, A
from tests.support.nodes.exchange_node import fake_file, write_file

PART = fake_file("part", b"hex8_2p part")


@pytest.fixture
def node(build_node):
    node = build_node("a", "b")
    node.cluster.start_job(node.cluster.add_candidate(A))
    node.offer = node.folder.offered_parts(node.cluster.gauntlet().id)
    node.offer.parent.mkdir(parents=True)
    node.peers["b"].hold(PART)
    return node


def start_part(node, player="b", row=0):
    gauntlet = node.cluster.gauntlet()
    return node.start_job(GauntletPartTask(gauntlet=gauntlet.id, of=gauntlet.task, row=row, first=0, last=4), player)


def finish(node, part):
    node.cluster.do(Complete(job=part.id, fence=part.fence, outcome=GauntletPartOutcome(sha256=PART.sha256, games=8)))


def sync(node):
    """Run a pass, and return the number of fetched files and the files of the delegated parts."""
    fetched = node.run(node.files.parts.fetch_missing())
    return fetched, [part.file for part in read_delegated_chunks(node.offer).parts]


def test_a_part_is_delegated_while_it_is_played_and_offered_once_it_is_here(node):
    part = start_part(node)
    node.cluster.do(Cancel(job=start_part(node, row=1).id, reason="too slow"))
    assert sync(node) == (0, [None])
    finish(node, part)
    fetched, (file,) = sync(node)
    assert (fetched, Path(file).read_bytes()) == (1, PART.content)
    written = node.offer.stat().st_ino
    assert sync(node) == (0, [file])
    assert node.offer.stat().st_ino == written
    node.silent_nodes["b"] = "silent"
    assert sync(node) == (0, [file])


def test_a_part_is_given_up_if_its_node_is_silent_or_keeps_hanging(node):
    finish(node, start_part(node))
    node.silent_nodes["b"] = "silent"
    assert sync(node) == (0, [])
    node.silent_nodes.clear()
    node.peers["b"].delay_s = 2 * FETCH_S
    for _ in range(TRIES_MAX - 1):
        assert sync(node) == (0, [None])
    assert sync(node) == (0, [])


def test_only_parts_of_ended_gauntlets_are_deleted_and_none_while_one_is_played_here(node, monkeypatch):
    monkeypatch.setattr(part_sync, "CLEAN_PASSES", 2)
    write_file(node.folder.parts(GAME) / "stale.json", b"old")
    own_part = start_part(node, "a", row=1)
    assert node.files.parts.delete_stale_parts(node.state) == 0
    node.cluster.do(Cancel(job=own_part.id, reason="too slow"))
    finish(node, start_part(node))
    for stems in ({"stale", PART.ref.stem}, {PART.ref.stem}):
        sync(node)
        assert {path.stem for path in node.folder.parts(GAME).iterdir()} == stems
