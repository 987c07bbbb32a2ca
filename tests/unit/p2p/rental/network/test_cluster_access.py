"""What renting reads from the cluster's state and writes to it."""

from types import SimpleNamespace

import pytest

from managers.rental.view_builder import RenterObservations
from managers.state.commands import Drain, InitClusterId, SetVoters, TakeRole
from managers.state.records.members import RENTER
from p2p.auth.node_key import decode_base64url
from p2p.rental.network.cluster_access import ORDER_S, LiveClusterAdapter, choose_join_route
from p2p.rental.source_package import SourcePackage
from p2p.transport.client.errors import RequestError
from ringrift_core.config.schema import Settings
from ringrift_core.errors import RingriftError
from tests.support.builders.cluster_state import GAME, StateBuilder
from tests.support.nodes.lone_node import StubNode
from tests.support.system.threadless_loop import threadless

PACKAGE = SourcePackage(b"", "0" * 64)
GUEST = "guest.aaaaaaaa"


def build_adapter(package=PACKAGE, admin=None, observe=None, address="owner.example:8770", *, is_written=True):
    cluster = StateBuilder("a")
    cluster.join(addresses=(address,))
    cluster.do(SetVoters(voters=("a",)))
    cluster.do(InitClusterId(cluster_id="0123abcd" * 4))
    cluster.join(GUEST, raft_address="")
    node = StubNode(cluster, settings=Settings(node={"advertise": address} if is_written else {}))
    return cluster, LiveClusterAdapter(node, admin, ["https://api.example"], lambda: package, observe)


@pytest.mark.parametrize(("holder", "spare_s", "may_order"), [("a", 1, True), ("a", -1, False), ("b", 1, False)])
def test_the_role_counts_only_if_it_outlasts_an_order(holder, spare_s, may_order):
    cluster, adapter = build_adapter()
    cluster.join("b")
    assert not adapter.holds_renter_role()
    cluster.do(TakeRole(role=RENTER, node=holder, session=1, lease_s=ORDER_S + spare_s))
    assert adapter.holds_renter_role() == may_order


@threadless
async def test_a_new_machine_is_invited_as_rented_for_the_given_time():
    cluster, adapter = build_adapter()
    node, _ = await adapter.create_join_token(600)
    assert cluster.state.is_rented(node)
    assert cluster.state.invitations[node].expires_at == cluster.now + 600


@threadless
async def test_no_machine_is_invited_without_a_package_to_install():
    _, adapter = build_adapter(package=None)
    with pytest.raises(RingriftError, match="see its log"):
        await adapter.create_join_token(600)


@threadless
async def test_pauses_and_resumptions_reach_the_state_or_raise():
    cluster, adapter = build_adapter()
    cluster.do(Drain(node=GUEST, draining=True))
    await adapter.resume(GUEST)
    await adapter.pause_games((GAME,))
    await adapter.announce_end(1e9)
    assert not cluster.state.members[GUEST].draining
    assert adapter.view().paused_games == (GAME,)
    assert adapter.view().rental_ends_at == 1e9
    with pytest.raises(RingriftError, match="was refused"):
        await adapter.resume("unknown")


@threadless
async def test_removing_a_node_twice_is_not_an_error():
    members = {GUEST}

    async def remove(node):
        if node not in members:
            raise RequestError("not a member")
        members.remove(node)

    _, adapter = build_adapter(admin=SimpleNamespace(remove=remove))
    await adapter.remove_node(GUEST)
    await adapter.remove_node(GUEST)
    assert not members


def test_the_view_includes_the_observations_of_the_node():
    _, adapter = build_adapter(observe=lambda: RenterObservations(withdrawn={GUEST}))
    assert adapter.view().nodes[GUEST].is_withdrawn


@pytest.mark.parametrize(
    ("address", "is_written", "uses_tunnels"),
    [
        ("owner.example:8770", True, False),
        ("owner.example:8770", False, True),  # the host name of the machine
        ("8.8.8.8:8770", False, False),  # another node has reached it there
        ("192.168.1.7:8770", True, True),
        ("laptop.fritz.box:8770", True, True),
    ],
)
def test_tunnels_are_used_unless_a_public_address_is_written_or_was_reached(address, is_written, uses_tunnels):
    _, adapter = build_adapter(address=address, is_written=is_written)
    assert adapter.join_route.uses_tunnels == uses_tunnels


@pytest.mark.parametrize(
    ("voters", "address", "uses_tunnels"),
    [("ab", "server.homenetwork:8770", True), ("ab", "8.8.8.8:8770", False), ("b", "server.example:8770", False)],
)
def test_the_name_of_another_voter_is_relied_on_only_without_a_vote(voters, address, uses_tunnels):
    cluster, _ = build_adapter(address="laptop:8770")
    cluster.join("b", addresses=(address,))
    cluster.do(SetVoters(voters=tuple(voters)))
    route = choose_join_route(cluster.state, "a", (), ["https://api.example"], "https://example.org/a.tar")
    assert (route.addresses, route.uses_tunnels) == ((address,), uses_tunnels)


def test_several_own_nodes_rent_only_with_a_cluster_token(monkeypatch):
    cluster, adapter = build_adapter()
    cluster.join("b")
    assert "could join the cluster" in adapter.find_join_problem()
    monkeypatch.setenv("RINGRIFT_CLUSTER_AUTH_TOKEN", "cluster-token-of-a-test")
    assert adapter.find_join_problem() == ""


@threadless
async def test_a_node_behind_nat_is_invited_and_downloaded_from_through_its_tunnel():
    cluster, adapter = build_adapter(address="laptop:8770")
    _, token = await adapter.create_join_token(600)
    assert b'"address":"127.0.0.1:8771"' in decode_base64url(token.partition(".")[2])
    assert adapter.package_download_url.startswith("http://127.0.0.1:8771/package/")
    assert adapter.view().uses_tunnels

    without_port = StubNode(cluster, settings=Settings(node={"port": 0}))
    assert (
        "has a port"
        in LiveClusterAdapter(without_port, None, ["https://api.example"], lambda: PACKAGE).find_join_problem()
    )
