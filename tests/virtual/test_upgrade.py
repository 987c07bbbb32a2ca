"""Upgrades three voters of 0.6.0 that were killed at three log positions (tests/released/README.md)."""

from pathlib import Path
from random import Random
from unittest.mock import AsyncMock

import aiohttp
import pytest

from managers.state.cluster_state import SCHEMA
from managers.state.state_machine import StateMachine
from p2p.membership.addresses.monitor import OwnAddressMonitor
from p2p.membership.addresses.moved_voters import MovedVoterFinder
from p2p.membership.join import client
from tests.property import SCALE
from tests.support.nodes.process_cluster import is_converged
from tests.support.system.archives import unpack
from tests.support.virtual.cluster import virtual_cluster

LOGS = Path(__file__).parents[1] / "released" / "logs.tar.xz"
VOTERS = ("node-1", "node-2", "node-3")
KILLS = 2 * SCALE  # RINGRIFT_TEST_SCALE=10 kills at 20 moments
WRITES_MAX = 8  # the state is migrated by then


@pytest.fixture
def old_cluster(tmp_path):
    unpack(LOGS, tmp_path)
    with virtual_cluster(tmp_path / "0.6.0" / "killed", VOTERS) as cluster:
        # The addresses in the stored state do not exist in this network.
        addresses = {name: f"127.0.0.1:{cluster.ports[name]}" for name in VOTERS}
        cluster.patch.setattr(MovedVoterFinder, "new_addresses", addresses)
        cluster.patch.setattr(OwnAddressMonitor, "check_own_reachability", AsyncMock())
        cluster.wait_s = 60
        yield cluster


def start(cluster, *names):
    for name in names:
        cluster.start(
            name, [peer for peer in VOTERS if peer != name], f"node.advertise=127.0.0.1:{cluster.ports[name]}"
        )


def check_nothing_is_lost(cluster):
    cluster.until(lambda statuses: is_converged(statuses) and all(it["schema_version"] == SCHEMA for it in statuses))
    nodes = [cluster.nodes[name].local for name in cluster.processes]
    cluster.wait(lambda: len({StateMachine().dump(node.state) for node in nodes}) == 1)

    state = nodes[0].state
    learner = state.learner("square8_2p")
    assert (learner.champion[:16], learner.total_data.games) == ("665d430449662047", 3401)
    assert state.settings.find_revision(5).reason == "acknowledged by two voters"
    assert state.settings.values["training.steps"] in {800, 777}  # the second was never acknowledged


@pytest.mark.parametrize("late", VOTERS)
def test_any_majority_upgrades_the_cluster_and_the_last_voter_follows(old_cluster, late):
    start(old_cluster, *(name for name in VOTERS if name != late))
    old_cluster.wait(lambda: any(node.local.is_leader for node in old_cluster.nodes.values()))
    assert (
        next(node for node in old_cluster.nodes.values() if node.local.is_leader).local.state.schema_version == SCHEMA
    )
    start(old_cluster, late)
    check_nothing_is_lost(old_cluster)


@pytest.mark.parametrize("seed", range(KILLS))
def test_nodes_that_are_killed_during_the_upgrade_lose_nothing(old_cluster, seed):
    """One, two or all nodes are killed after a random number of writes to their logs."""
    rng = Random(seed)
    writes = rng.randint(1, WRITES_MAX)
    sizes = set()

    def has_written():
        sizes.add(tuple(path.stat().st_size for path in sorted(old_cluster.folder.glob("*/raft/group/log-*"))))
        return len(sizes) > writes

    start(old_cluster, *VOTERS)
    assert old_cluster.scheduler.run(old_cluster.wait_s, has_written)
    victims = rng.sample(VOTERS, 1 + seed % 3)
    for name in victims:
        old_cluster.kill(name)
    start(old_cluster, *victims)
    check_nothing_is_lost(old_cluster)


@pytest.mark.parametrize("user_agent", ["ringrift-node", "ringrift-node/99.0.0"])
def test_a_node_of_another_release_is_refused_and_told_what_to_do(cluster, user_agent):
    create_session = aiohttp.ClientSession.__init__

    def create_other_session(session, *arguments, **options):
        create_session(session, *arguments, **options)
        if cluster.current == "b":
            session.headers["User-Agent"] = user_agent

    cluster.patch.setattr(aiohttp.ClientSession, "__init__", create_other_session)
    cluster.start("a")
    cluster.until(is_converged)
    cluster.start("b", "a")
    cluster.wait(lambda: "install the newer release" in cluster.request("b").get("waits_for", ""))
    assert list(cluster.nodes["a"].local.state.members) == ["a"]


def test_a_node_does_not_join_a_peer_of_another_release_that_would_admit_it(cluster):
    cluster.start("a")
    cluster.until(is_converged)
    cluster.patch.setattr(client, "VERSION", "99.0.0")
    cluster.start("b", "a")
    cluster.wait(lambda: "install the newer release" in cluster.request("b").get("waits_for", ""))
    assert list(cluster.nodes["a"].local.state.members) == ["a"]
