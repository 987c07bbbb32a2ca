"""The renter records the spending, and other own nodes copy it."""

from types import SimpleNamespace

import pytest

from managers.machine.node_folder import NodeFolder
from managers.rental.spending_history import SpendingHistory, write_spending
from managers.state.commands import TakeRole
from managers.state.records.members import LEADER
from p2p.rental.spending_sync import SpendingSync
from tests.support.builders.cluster_state import StateBuilder
from tests.support.nodes.lone_node import StubNode
from tests.support.system.threadless_loop import threadless
from tests.unit.managers.rental.ledger_records import NOW, build_ledger
from tests.unit.p2p.rental.scripted_renting import ScriptedPeers


def build_sync(folder, name="a", renter=None, has_key=False, peer_dollars=5.0):
    """Two dollars are on the node's disk and three in its ledger. Node b leads."""
    cluster = StateBuilder("b")
    cluster.join()
    cluster.join(name, session=2, raft_address="")
    cluster.do(TakeRole(role=LEADER, node="b", session=cluster.state.members["b"].session, lease_s=60))
    write_spending(folder, SpendingHistory().record("0123abcd", 2.0, NOW - 60))
    peers = ScriptedPeers(dict.fromkeys("bc", SpendingHistory().record("0123abcd", peer_dollars, NOW)))
    ledger_sources = []

    async def copy_ledger(source):
        ledger_sources.append(source)

    renting = SimpleNamespace(
        other_renting_node=renter,
        has_provider_key=has_key,
        ledger=build_ledger(past_dollars=3),
        copy_ledger=copy_ledger,
    )
    return SpendingSync(StubNode(cluster, name, folder=folder), renting, peers), ledger_sources


@pytest.mark.parametrize(
    ("situation", "dollars", "sources"),
    [
        ({"renter": "c"}, 5, ["c", "c"]),
        ({"renter": "c", "peer_dollars": 1.0, "has_key": True}, 2, ["c", "c"]),
        ({"renter": "offline"}, 2, ["offline", "offline"]),
        ({}, 5, ["b", None]),
        ({"name": "b"}, 2, [None, None]),
        ({"name": "b", "has_key": True}, 3, [None, None]),
        ({"name": "guest.aaaaaaaa", "renter": "c"}, 2, []),
    ],
)
@threadless
async def test_own_nodes_keep_the_highest_spending_that_they_can_get(tmp_path, situation, dollars, sources):
    sync, ledger_sources = build_sync(NodeFolder(tmp_path), **situation)
    await sync.sync()
    await sync.sync()
    response = await sync.handlers["GET /cluster/spending"](None)
    assert SpendingHistory.model_validate_json(response.text).total_dollars == dollars
    assert ledger_sources == sources
