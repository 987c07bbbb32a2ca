"""A job starts only once its nets and enough trusted games are here."""

import json

import pytest

from managers.jobs.lost_games import GamesLostError
from managers.state.commands import ReportTrustedAddress
from managers.state.ports import LaunchError
from managers.state.records.learners import SelfplayCount
from p2p.file_services import job_inputs
from p2p.file_services.job_inputs import REFRESH_EACH_S, REFRESH_S
from p2p.training.ddp_invitation import DdpInvitation
from p2p.training.protocol import WeightsRef
from ringrift_core.jobs.ddp.group_messages import ENDPOINT_FILE, GroupEndpoint
from ringrift_core.training.run_files.run_folder import WINDOW_FILE
from tests.support.builders.cluster_state import GAME, OTHER_GAME, START, A, B, canary, selfplay
from tests.support.nodes.exchange_node import (
    INVITED,
    INVITED_2,
    RENTED,
    RENTED_2,
    digests,
    fake_file,
    fake_shard,
    write_file,
)
from tests.support.nodes.shared_runs import FIRST_RUN, hold_run_copy, start_helper, start_shared_run

NEW, OLD, OLDEST = fake_shard(1), fake_shard(2), fake_shard(3)
NET = fake_file("net", b"net")


def fetch(node, job):
    node.run(node.files.inputs.fetch(job))


def window(*shards):
    return json.dumps({"shards": [{"sha256": shard.sha256} for shard in shards]}).encode()


@pytest.mark.parametrize("is_distillation", [False, True])
def test_a_new_run_gets_verified_shards_and_unless_it_distills_those_of_audited_guests(build_node, is_distillation):
    node = build_node("a", "b", INVITED, RENTED)
    node.start_job(selfplay(), RENTED)
    node.withdraw(INVITED_2)
    node.peers["b"].hold(NEW, OLDEST.listed(guest=INVITED_2))
    node.peers[INVITED].hold(fake_shard(4))
    node.peers[RENTED].hold(OLD, fake_shard(5, sims=1))
    job = node.start_job(FIRST_RUN)
    if is_distillation:
        job = job.model_copy(update={"id": "own-distillation-1"})
    fetch(node, job)
    assert node.stored_shards() == (digests(NEW) if is_distillation else digests(NEW, OLD))
    assert bool(node.peers["b"].bodies(f"GET /cluster/runs/{job.id}")) != is_distillation


def test_a_run_takes_no_rented_games_from_the_archive_that_are_older_than_its_window(build_node):
    node = build_node(RENTED_2, "a", RENTED)
    node.cluster.train_net(A)
    node.count_games(RENTED, START, rows=1_000_000)
    node.cluster.train_net(B, rows_made=1_000_000)
    recent, stale, owners = fake_shard(1), fake_shard(5000), fake_shard(5001)
    node.peers["a"].hold(owners, *(shard.listed(own=False, guest=RENTED) for shard in (recent, stale)))
    chosen, _ = node.run(node.files.inputs.fetch_replay_window(GAME))
    assert digests(*chosen) == digests(recent, owners)


def test_a_run_does_not_start_with_too_few_games_and_withdrawn_ones_do_not_count(build_node):
    node = build_node("a")
    node.count_games("a", START, rows=20)
    node.store(NEW, fake_shard(1, game=OTHER_GAME))
    node.store(OLD, own=False, guest=INVITED)
    job = node.start_job(FIRST_RUN)
    fetch(node, job)
    node.withdraw(INVITED)
    with pytest.raises(GamesLostError) as lost:
        fetch(node, job)
    assert lost.value.available == SelfplayCount(games=2, rows=10)
    node.folder.fetched_shards(OTHER_GAME).write_bytes(b"not a folder")
    with pytest.raises(LaunchError, match="cannot be listed"):
        fetch(node, job)


@pytest.mark.parametrize(
    ("content", "resumes"),
    [(window(OLD), True), (window(OLD, OLDEST), False), (b"damaged", False)],
    ids=["complete", "lost shard", "damaged"],
)
def test_a_run_resumes_with_its_whole_window_or_starts_over(build_node, content, resumes):
    node = build_node("a", "b")
    node.peers["b"].hold(NEW, OLD)
    job = node.start_job(FIRST_RUN)
    hold_run_copy(node, "b", job.id, 1)
    write_file(node.folder.run(job.id) / WINDOW_FILE, content)
    fetch(node, job)
    assert node.folder.run(job.id).exists() == resumes
    assert bool(node.files.runs.store.find_copy(job.id)) == resumes
    assert node.stored_shards() == (digests(OLD) if resumes else digests(NEW, OLD))


def test_in_a_large_cluster_selfplay_does_not_search_all_nodes_for_its_net(build_node):
    node = build_node("a", "b")
    node.grow_to_large_cluster()
    node.cluster.force_promote(NET.sha256)
    node.peers["b"].hold(NET)
    with pytest.raises(LaunchError, match="no reachable node has it"):
        fetch(node, node.start_job(selfplay(model=NET.sha256)))
    fetch(node, node.start_job(canary(NET.sha256)))
    assert node.folder.net(NET.sha256).exists()


def test_a_full_disk_or_a_timeout_fails_the_launch(build_node, monkeypatch):
    node = build_node("a", "b")
    node.peers["b"].hold(NEW)
    job = node.start_job(FIRST_RUN)
    node.free_bytes = 0
    with pytest.raises(LaunchError, match="free some space"):
        fetch(node, job)
    monkeypatch.setattr(job_inputs, "READY_S", 1)
    node.peers["b"].delay_s = 2
    with pytest.raises(LaunchError, match="did not arrive within 1 s"):
        fetch(node, job)


def test_the_replay_window_follows_withdrawals_and_waits_briefly_for_each_node(build_node):
    node = build_node("a", "b", "c", INVITED, leader="b")
    node.files.withdrawn.set_withdrawal(INVITED, "false games")
    node.peers["b"].hold(NEW, OLDEST.listed(guest=INVITED))
    node.peers["b"].delay_s = REFRESH_S + 2 * REFRESH_EACH_S
    node.store(OLD, fake_shard(1, game=OTHER_GAME))
    assert node.run(node.files.inputs.fetch_replay_window(GAME)) == ([NEW.ref, OLD.ref], [])


def invite_ddp_helper(node, address="192.0.2.2"):
    node.jobs.host.trusted_network = "192.0.2.0/24"
    node.cluster.do(ReportTrustedAddress(node="b", session=1, address="192.0.2.2", gpu_model=""))
    run = start_shared_run(node, "b")
    file = fake_file("weights", window(NEW, OLD))
    node.peers["b"].hold(file, NEW)
    invitation = DdpInvitation(
        endpoint=GroupEndpoint(address=address, port=5000), window=WeightsRef(sha256=file.sha256)
    )
    node.peers["b"].routes[f"GET /cluster/runs/{run.id}/group"] = invitation
    return start_helper(node, run, "a", engine="ddp")


@pytest.mark.parametrize("holder", ["b", "c"])
def test_a_ddp_helper_needs_the_whole_window_and_prefers_the_runs_node(build_node, holder):
    node = build_node("a", "b", "c")
    job = invite_ddp_helper(node)
    with pytest.raises(LaunchError, match=OLD.ref.stem):
        fetch(node, job)
    node.peers["c"].requests.clear()
    node.peers[holder].hold(OLD)
    fetch(node, job)
    assert node.stored_shards() == digests(NEW, OLD)
    assert bool(node.peers["c"].requests) == (holder == "c")
    assert "192.0.2.2" in (node.folder.job(job.id) / ENDPOINT_FILE).read_text()


@pytest.mark.parametrize(("address", "network"), [("192.0.2.3", "192.0.2.0/24"), ("192.0.2.2", "192.0.2.128/25")])
def test_a_ddp_helper_joins_only_a_running_host_at_its_trusted_address(build_node, address, network):
    node = build_node("a", "b")
    job = invite_ddp_helper(node, address)
    node.jobs.host.trusted_network = network
    with pytest.raises(LaunchError, match="refusing to join"):
        fetch(node, job)
    node.peers["b"].is_down = True
    with pytest.raises(LaunchError, match="cannot join"):
        fetch(node, job)
    node.cluster.join("b", session=2)
    with pytest.raises(LaunchError, match="no longer running"):
        fetch(node, job)


def test_a_diloco_helper_fetches_games_of_its_own_choice_and_no_copy_of_the_run(build_node):
    node = build_node("a", "b")
    node.peers["b"].hold(NEW)
    job = start_helper(node, start_shared_run(node, "b"), "a")
    fetch(node, job)
    assert node.stored_shards() == digests(NEW)
    assert not node.peers["b"].bodies(f"GET /cluster/runs/{job.id}")
