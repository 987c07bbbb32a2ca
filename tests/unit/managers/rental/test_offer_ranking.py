"""Machines are compared by their speed, whatever they were given to play."""

from dataclasses import replace

import pytest

from managers.machine.gpu_rates import evaluation_work
from managers.rental.cluster_view import ClusterView, RentedNodeActivity
from managers.rental.ledger import MachineTypeStats
from managers.rental.ledger_updates import machine_type
from managers.rental.machine_health import update_rental_phases
from managers.rental.offer_ranking import MatchedOffer, rank_offers, record_work
from managers.rental.traffic_costs import TrafficPrice
from managers.rental.view_builder import RenterObservations, build_cluster_view
from managers.state.commands import ReportSelfplayCount
from managers.state.records.learners import SelfplayCount
from ringrift_core.config.rental_section import MachineRequest
from ringrift_core.config.schema import Settings
from tests.fake_gpu.cost_model import NETS, batch_s
from tests.support.builders.cluster_state import GAME
from tests.support.builders.rented_fleet import MeteredFleet
from tests.unit.managers.rental.ledger_harness import WISH, LedgerHarness
from tests.unit.managers.rental.ledger_records import NOW, build_ledger, build_offer, build_rental


def measure_speed(board, size, gpu="RTX 4090", training_minutes=()):
    harness = LedgerHarness()
    harness.join("aa")
    game = f"{board}_2p"
    evaluations = 0
    for minute in range(5):
        harness.later(60)
        is_playing = minute not in training_minutes
        if is_playing:
            evaluations += round(60 * 1024 / batch_s(f"NVIDIA GeForce {gpu}", board, size, 1024))
        node = RentedNodeActivity(is_heard=True, evaluations={game: evaluations}, only_plays_with_nets=is_playing)
        view = ClusterView({"guest.aa": node}, net_sizes={game: size})
        harness.ledger = update_rental_phases(harness.ledger, view, harness.settings, harness.now)
    (stats,) = harness.ledger.stats_by_type.values()
    return stats.work / stats.work_hours


def test_one_gpu_measures_about_the_same_on_every_board_and_a_slower_one_measures_less():
    for size in {size for _, size in NETS}:
        by_board = [measure_speed(board, size) for board in {board for board, _ in NETS}]
        assert max(by_board) < 1.1 * min(by_board)
    speeds = [measure_speed(board, size) for board, size in NETS if size != "2x32"]
    assert max(speeds) < 1.7 * min(speeds)
    assert measure_speed("hex8", "2x32") == pytest.approx(measure_speed("hex8", "nano"), rel=0.1)
    assert max(measure_speed(board, size, "RTX 3070") for board, size in NETS) < min(speeds)


def test_training_does_not_make_a_machine_look_slow():
    assert measure_speed("hex8", "nano", training_minutes=(2, 3)) == pytest.approx(measure_speed("hex8", "nano"))


def test_the_view_has_the_counts_and_tells_playing_from_idling():
    fleet = MeteredFleet(machines=2)
    playing, idle = fleet.nodes
    fleet.start(playing)
    fleet.start(idle, job=None)
    count = SelfplayCount(games=1, rows=10, evaluations=160)
    fleet.cluster.submit(ReportSelfplayCount(game=GAME, node=playing, count=count))
    view = build_cluster_view(fleet.cluster.state, Settings(), RenterObservations())
    assert (view.nodes[playing].evaluations, view.net_sizes) == ({GAME: 160}, {GAME: "nano"})
    assert [view.nodes[node].only_plays_with_nets for node in fleet.nodes] == [True, False]


def build_choice(price, cores, **fields):
    return MatchedOffer(WISH, replace(build_offer(price=price), cores=cores, **fields))


@pytest.mark.parametrize(
    ("better", "worse"),
    [
        (build_choice(0.25, 4), build_choice(0.26, 64)),  # further cores would be idle
        (build_choice(0.4, 4), build_choice(0.25, 2)),  # one usable core cannot keep up with the GPU
        (build_choice(0.4, 8), build_choice(0.3, 32, gpu="RTX_3090")),
        (build_choice(0.2, 8, gpu="NVIDIA GeForce RTX3090"), build_choice(0.4, 8)),
        (build_choice(0.5, 8, gpu="RTX 5090"), build_choice(0.4, 8)),
        (build_choice(0.7, 8, gpus=2), build_choice(0.4, 8)),
        (build_choice(0.4, 8), build_choice(0.3, 8, gpu="unknown")),
        (build_choice(0.4, 8), build_choice(0.3, 64, gpus=0)),
        (build_choice(0.3, 64, gpus=0), build_choice(0.2, 16, gpus=0)),
    ],
)
def test_unmeasured_offers_are_ranked_by_their_expected_samples_per_dollar(better, worse):
    assert rank_offers(build_ledger(), [worse, better]) == [better, worse]


@pytest.mark.parametrize(
    ("before", "is_heard", "evaluations", "hours"),
    [(10, True, 30, 0.5), (50, True, 0, 0.5), (0, True, 0, 0), (10, False, 0, 0)],
)
def test_work_is_measured_between_two_counts(before, is_heard, evaluations, hours):
    node = RentedNodeActivity(is_heard, evaluations={GAME: 40}, only_plays_with_nets=True)
    rental = record_work(
        build_rental(evaluations={GAME: before}, heard_at=NOW - 1800),
        ClusterView({"guest.aa": node}, net_sizes={GAME: "nano"}),
        NOW,
    )
    assert (rental.work, rental.work_hours) == (evaluations * evaluation_work(GAME, "nano"), hours)


def test_two_machines_of_an_unknown_kind_are_tried_beside_the_best_measured_one():
    def choice(gpu, price, **fields):
        return MatchedOffer(MachineRequest(provider="vast"), replace(build_offer(price=price), gpu=gpu, **fields))

    best = choice("fast", 0.5)
    slow = choice("slow", 0.4)
    unknown = [choice("new", price) for price in (0.6, 0.7, 0.8)]
    starved = choice("starved", 0.1, gpus=2, cores=4)
    kinds = {
        machine_type(best.offer): MachineTypeStats(work=100, work_hours=1),
        machine_type(slow.offer): MachineTypeStats(work=500, work_hours=10),
    }
    ranked = rank_offers(build_ledger(past_kinds=kinds), [starved, *unknown, slow, best])
    assert ranked == [best, *unknown[:2], slow, starved, unknown[2]]


def test_paid_downloads_cost_more_than_paid_uploads_because_of_the_installation():
    download, upload = (
        MatchedOffer(MachineRequest(provider="vast"), build_offer(traffic_price=TrafficPrice(**{way: 0.01})))
        for way in ("download", "upload")
    )
    assert download.price_with_traffic > upload.price_with_traffic
