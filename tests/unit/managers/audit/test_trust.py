"""Who trains and who judges: one's own machines, rented ones, and guests that somebody has invited."""

import pytest

from managers.audit.trust import QUARANTINE_S, Quarantine, TrustPolicy, is_guest_audited_later, is_trusted_net
from managers.deciders.scheduling.job_dispatcher import AGEING_S, Dispatcher
from managers.deciders.scheduling.node_selector import OTHER_NODE_WAIT_S, NodeSelector
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.state.commands import AddNet, Assign, Complete, Drain
from managers.state.records.members import NodeTrustOrigin
from managers.state.records.tasks import GauntletOptions, TrainingOutcome
from tests.support.builders.champion_ratings import queue_rating
from tests.support.builders.cluster_state import A, B, StateBuilder, selfplay, training
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import (
    RENTAL_1,
    make_ended_job,
    make_learner,
    make_member,
    make_net,
    make_run,
    make_state,
)

OWN, RENTED, INVITED = "own", "guest.12345678", "guest.00345678"


@pytest.fixture
def cluster() -> StateBuilder:
    made = StateBuilder("a")
    for node in (OWN, RENTED, INVITED):
        made.join(node)
    return made


def takers(cluster: StateBuilder, job: str, trust: TrustPolicy | None = None) -> set[str]:
    ranked = NodeSelector(cluster.state, {}, trust or TrustPolicy()).rank_nodes(cluster.state.jobs.active[job])
    return {it.node for it in ranked if not it.unfit}


def gauntlet_of_a_net_made_by(cluster: StateBuilder, node: str) -> str:
    name = cluster.enqueue(training(gate=GauntletOptions()))
    fence = cluster.start_job(name, node)
    outcome = TrainingOutcome(candidate=A, size_bytes=1, version=1, steps=10, samples_total=1, rows=1000, evaluations=0)
    cluster.do(Complete(job=name, fence=fence, outcome=outcome))
    return cluster.gauntlet().id


@pytest.mark.parametrize(
    ("least", "able"), [("own", {OWN}), ("rented", {OWN, RENTED}), ("invited", {OWN, RENTED, INVITED})]
)
def test_settings_say_who_trains_and_who_judges_and_everybody_plays(cluster: StateBuilder, least: str, able: set[str]):
    trained = cluster.enqueue(training())
    assert takers(cluster, trained, TrustPolicy.from_settings(build_settings(jobs={"trained_by": least}))) == able
    assert takers(cluster, cluster.enqueue(selfplay())) == {OWN, RENTED, INVITED}


@pytest.mark.parametrize(("trainer", "raters"), [(RENTED, {"a", OWN}), (OWN, {"a", OWN, RENTED})])
def test_a_guest_does_not_rate_a_net_that_it_trained(cluster: StateBuilder, trainer: str, raters: set[str]):
    cluster.finish_gauntlet(gauntlet_of_a_net_made_by(cluster, trainer))
    cluster.promote(A)
    job = queue_rating(cluster)
    assert takers(cluster, job) == raters
    for node in ("a", OWN):
        cluster.do(Drain(node=node))
    assert takers(cluster, job) == {RENTED}


def test_nobody_judges_a_net_that_it_made(cluster: StateBuilder):
    job = gauntlet_of_a_net_made_by(cluster, RENTED)
    assert takers(cluster, job) == {OWN}
    assert takers(cluster, job, TrustPolicy.from_settings(build_settings(jobs={"judged_by": "invited"}))) == {
        OWN,
        INVITED,
    }


def test_the_only_machine_that_may_judge_also_judges_its_own_nets(cluster: StateBuilder):
    job = gauntlet_of_a_net_made_by(cluster, OWN)
    assert takers(cluster, job) == {RENTED}
    assert takers(cluster, job, TrustPolicy.from_settings(build_settings(jobs={"judged_by": "own"}))) == {OWN}


def test_an_own_machine_with_a_gpu_leaves_its_nets_to_any_other_since_matches_use_cores():
    cluster = StateBuilder("a")
    cluster.join("gpu", gpus=1)
    cluster.join("laptop")
    job = gauntlet_of_a_net_made_by(cluster, "gpu")
    assert takers(cluster, job) == {"laptop"}
    cluster.join("another", gpus=1)
    assert takers(cluster, job) == {"laptop", "another"}


def test_a_maker_judges_after_all_when_nobody_else_has_room_for_ten_minutes(cluster: StateBuilder):
    job = gauntlet_of_a_net_made_by(cluster, OWN)
    cluster.advance(OTHER_NODE_WAIT_S)
    cluster.join("another")  # the state knows the time by its commands
    assert OWN in takers(cluster, job)


def test_a_job_that_only_others_may_have_reserves_no_machine_that_may_not(cluster: StateBuilder):
    """Or nobody would play any more while a training waits for a machine that is trusted."""
    settings = build_settings(jobs={"trained_by": "own"})
    away, dispatcher = {OWN: "silent"}, Dispatcher(settings, SelfplayScheduler(settings))
    cluster.enqueue(training(), priority=70)
    now = cluster.advance(AGEING_S + 1)
    cluster.enqueue(selfplay())
    (body,) = dispatcher.decide(cluster.state, now, away).commands
    assert isinstance(body, Assign)


def test_who_is_doubted_trains_and_judges_nothing_and_still_plays(cluster: StateBuilder):
    trust = TrustPolicy(doubted={RENTED: "its gauntlet failed verification"})
    assert takers(cluster, cluster.enqueue(training()), trust) == {OWN}
    assert takers(cluster, cluster.enqueue(selfplay()), trust) == {OWN, RENTED, INVITED}


def test_a_doubted_machine_of_ones_own_still_works_if_there_is_no_other(cluster: StateBuilder):
    trust = TrustPolicy(doubted={OWN: "its disk has lost a net"})
    name = cluster.enqueue(training())
    assert takers(cluster, name, trust) == {RENTED}
    alone = StateBuilder("a")
    alone.join(OWN)
    assert takers(alone, alone.enqueue(training()), trust) == {OWN}


def test_a_job_says_that_it_waits_for_a_machine_that_is_trusted(cluster: StateBuilder):
    settings = build_settings(jobs={"trained_by": "own"})
    dispatcher = Dispatcher(settings, SelfplayScheduler(settings))
    name = cluster.enqueue(training(), cores=4)
    why = dispatcher.unschedulable_reasons(
        cluster.state.jobs.active[name], cluster.state, cluster.now, {OWN: "disk full"}
    )
    assert why[INVITED] == "training jobs do not run on invited machines (jobs.trained_by is own)"
    assert why[OWN] == "disk full"
    assert not dispatcher.decide(cluster.state, cluster.now, {OWN: "disk full"}).commands


def test_a_net_is_vouched_for_by_its_maker_if_that_is_ones_own_and_by_people(cluster: StateBuilder):
    gauntlet_of_a_net_made_by(cluster, RENTED)
    assert not is_trusted_net(cluster.state, A)
    assert not is_trusted_net(cluster.state, B), "nobody knows it"
    cluster.do(AddNet(game="hex8_2p", sha256=B, size_bytes=1, version=1, parent=None))
    assert is_trusted_net(cluster.state, B)


def test_a_fault_during_a_quarantine_doubles_it_and_a_later_one_starts_over():
    quarantine = Quarantine()
    lengths = []
    for now in (10, 20, 3 * QUARANTINE_S):
        quarantine.record_fault("a", "wrong games", now)
        lengths.append((quarantine.active_entries(now)["a"].until - now) / QUARANTINE_S)
    assert lengths == [1, 2, 1]


@pytest.mark.parametrize(
    ("node", "is_later", "is_trusted"), [("a", False, True), (RENTAL_1, True, False), ("guest.00000000", False, False)]
)
def test_games_of_rented_machines_count_at_once_but_only_nets_of_own_ones_are_trusted(node, is_later, is_trusted):
    state = make_state(make_member(node), make_ended_job(make_run(), node), make_learner(make_net(job="j0")))
    assert is_guest_audited_later(state, node, NodeTrustOrigin.RENTED) == is_later
    assert is_trusted_net(state, A) == is_trusted
