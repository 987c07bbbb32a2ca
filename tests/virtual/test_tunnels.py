"""An owner behind NAT rents machines, and leads a laptop's life."""

import base64
import time
from dataclasses import replace

import asyncssh
import pytest

from managers.rental.ledger import RentalPhase
from managers.rental.provider import SSH_PORT
from managers.state.records.members import LEADER
from p2p.auth.node_key import NodeKey
from p2p.rental.network.tunnels import SshTunnels
from p2p.rental.proof.trial_report import format_trial_report
from tests.sim.cluster.learning_curves import LearningCurve
from tests.support.virtual.night import OWNER, RentedNight

SETTINGS = ("node.disable_local_tasks=true", "rental.follow_gains=false", "rental.max_nodes=1")
OTHER_KEYS = SshTunnels("other", NodeKey(bytes(32)), lambda: None).build_order("other")


@pytest.fixture
def night(cluster):
    return RentedNight(cluster, LearningCurve(lambda net: 0.0), is_behind_nat=True)


def wait_for_work(night, guest=None):
    """Wait until a machine has the state of now, and its games count. Returns the name of its node."""
    cluster = night.cluster
    assert night.sleep(120, lambda: cluster.is_serving(OWNER) and any(map(cluster.is_serving, night.machines.running)))
    guest = guest or night.machines.running[0]
    seq = night.owner.local.state.seq
    games = count_games(night)
    assert night.sleep(150, lambda: cluster.nodes[guest].local.state.seq > seq and count_games(night) > games)
    return guest


def count_games(night):
    return sum(rental.games for rental in night.ledger.rentals.values())


def restart_owner(night, _guest):
    night.cluster.kill(OWNER)
    night.rent(50, *SETTINGS)


def restart_guest(night, guest):
    night.cluster.stop(guest)
    night.machines.restart_node(guest)


def sleep_briefly(night, _guest):
    night.cluster.suspend(OWNER)
    night.sleep(70)
    night.cluster.unfreeze(OWNER)


def change_network(night, _guest):
    night.cluster.change_address(OWNER)


def change_mapped_port(night, guest):
    night.machines.restart_ssh_server(guest)


@pytest.mark.parametrize("event", [restart_owner, restart_guest, sleep_briefly, change_network, change_mapped_port])
def test_the_tunnel_comes_back(night, event):
    night.rent(50, *SETTINGS)
    guest = wait_for_work(night)
    assert "NodeUnreachable" not in {condition["type"] for condition in night.status()["conditions"]}
    event(night, guest)
    wait_for_work(night, guest)
    assert night.machines.running == [guest]


def test_after_a_long_sleep_the_summary_says_that_the_machines_have_shut_down(night):
    night.rent(50, *SETTINGS)
    wait_for_work(night)
    (machine,) = night.market.existing()
    night.cluster.suspend(OWNER)
    assert night.sleep(200, lambda: not night.market.existing())
    night.sleep(600)
    night.cluster.unfreeze(OWNER)
    assert night.sleep(60, lambda: machine.order.name not in night.ledger.rentals)
    cost = night.summary()["cost"]
    assert "machines shut down while this node was asleep" in cost["detail"]
    assert machine.dollars <= cost["dollars"]


@pytest.mark.parametrize(
    ("variable", "key", "cause"),
    [
        ("RENTAL_SSH_CLIENT_KEY", OTHER_KEYS.client_key, "it has refused this node's key"),
        ("RENTAL_SSH_PRIVATE_KEY", OTHER_KEYS.host_key, "its host key is not the one that was sent with the order"),
    ],
    ids=["client", "host"],
)
def test_a_wrong_key_is_refused_and_named_in_the_report(night, variable, key, cause):
    night.rent(50, *SETTINGS)
    assert night.sleep(60, night.market.existing)
    (machine,) = night.market.existing()
    machine.order.environment[variable] = key
    assert night.sleep(150, lambda: night.ledger.failure_reports)
    report = format_trial_report(night.owner.renting.cost_report(), ())
    assert f"no SSH tunnel: {machine.addresses[SSH_PORT]}: {cause}" in report


def test_each_machine_has_its_own_host_key():
    tunnels = SshTunnels("a", NodeKey(bytes(32)), lambda: None)
    keys = [base64.b64decode(tunnels.build_order(machine).host_key) for machine in ("rr-1", "rr-2", "rr-1")]
    first, second, first_again = (asyncssh.import_private_key(key).public_data for key in keys)
    assert first == first_again != second


def test_a_machine_without_a_mapped_port_is_not_ordered(night):
    *others, last = night.market.hosts.values()
    for host in others:
        host.hardware = replace(host.hardware, mapped_ports=1)
    last.dollars_per_hour += 0.1
    night.rent(50, *SETTINGS)
    assert night.sleep(60, night.market.existing)
    (machine,) = night.market.existing()
    assert machine.host is last
    assert SSH_PORT in machine.order.ports


def test_machines_reach_a_leader_at_home_through_the_node_that_rents(night):
    cluster = night.cluster
    cluster.scheduler.network.behind_nat |= {"b", "c"}
    cluster.start("b")
    cluster.wait(lambda: cluster.is_serving("b"))
    cluster.start("c", "b")
    night.rent(50, *SETTINGS, f"node.peers=127.0.0.1:{cluster.ports['b']}")
    assert night.sleep(400, lambda: cluster.is_serving(OWNER) and count_games(night))
    assert night.owner.local.state.roles[LEADER].node != OWNER
    (rental,) = night.ledger.rentals.values()
    assert rental.phase is RentalPhase.JOINED
    time.sleep(30)
    assert rental.node_name in cluster.nodes[night.owner.local.state.roles[LEADER].node].local.reports
