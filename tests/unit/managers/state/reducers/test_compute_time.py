"""The state adds up the cores that jobs have held, and the summary and the curves show them."""

from managers.rental.spending_history import SpendingHistory
from managers.report.summary.compute import summarize_compute
from managers.report.summary.inputs import SummaryInputs
from managers.state.commands import RequeueJob
from ringrift_core.config.schema import Settings
from tests.support.builders.champion_ratings import build_status
from tests.support.builders.cluster_state import A, selfplay, single_node


def summarize(cluster, *, running=True):
    status = build_status(cluster, running=running)
    return summarize_compute(SummaryInputs(cluster.state, Settings(), status, None, SpendingHistory()))


def test_interrupted_and_running_attempts_count_for_their_kind_of_work():
    cluster = single_node()
    assert summarize(cluster) is None
    job = cluster.enqueue(selfplay(), cores=4)
    cluster.do(RequeueJob(job=job, fence=cluster.start_job(job), reason="the node stops"), after_s=1800)
    gauntlet = cluster.add_candidate(A, took_s=1800)
    assert cluster.learner().core_seconds == {"selfplay": 7200, "training": 1800}
    assert cluster.learner().history[-1].core_hours == 2.5

    cluster.start_job(gauntlet)
    cluster.advance(5400)
    assert summarize(cluster).text == "4.0 core-hours reserved so far: 50 % selfplay, 12 % training, 38 % tests."
    assert summarize(cluster, running=False).core_hours == {"selfplay": 2.0, "training": 0.5}


def test_the_time_until_a_crashed_node_returns_is_not_counted():
    cluster = single_node()
    cluster.start_selfplay()
    cluster.advance(86_400)
    cluster.join(session=2)
    assert summarize(cluster) is None
