"""Which shards of guests are recent, and which were asked for."""

from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

from managers.jobs.spec_builder import build_job_spec
from managers.machine.node_folder import NodeFolder
from managers.state.commands import Cancel
from p2p.exchange.audits.shard_acceptance import COUNT_LAG_S, JOB_LAG_S, SelfplayJobMatcher, replay_window_start
from ringrift_core.jobs.selfplay import selfplay_settings
from ringrift_core.players.names import HEURISTIC_V1_DIGEST
from ringrift_core.selfplay.shard_manifest import ShardPlayer
from ringrift_core.training.replay_window.window_size import replay_window_size
from tests.support.builders.cluster_state import GAME, StateBuilder, digest
from tests.unit.managers.deciders.scheduling.test_selfplay_scheduler import scheduler_of


def test_the_window_starts_before_its_oldest_row_and_waits_for_a_running_training():
    cluster, rows_per_s, every_s = StateBuilder(), 10_000, 300
    cluster.join()
    assert replay_window_start(cluster.state, GAME) == 0
    for run in range(1, 50):
        cluster.advance(every_s)
        cluster.count_games(run, rows := run * every_s * rows_per_s)
        cluster.train_net(digest(run))
    start, oldest = replay_window_start(cluster.state, GAME), cluster.now - replay_window_size(rows) / rows_per_s
    assert oldest - COUNT_LAG_S - every_s <= start <= oldest - COUNT_LAG_S
    cluster.enqueue_training()
    cluster.count_games(100, 2 * rows)
    assert replay_window_start(cluster.state, GAME) == start


def test_an_ended_job_covers_later_games_only_for_the_node_that_may_be_continuing_it():
    cluster = StateBuilder("cut-off")
    cluster.do(Cancel(job=cluster.start_selfplay(), reason="there is a net"))

    def mismatch(node, after_s):
        head = SimpleNamespace(config_key=GAME, players=[ShardPlayer("", HEURISTIC_V1_DIGEST)], search={"sims": 16},
                               created_at=datetime.fromtimestamp(cluster.now + after_s, UTC))  # fmt: skip
        return SelfplayJobMatcher(cluster.state).mismatch_reason(node, SimpleNamespace(header=head))

    assert mismatch("other", JOB_LAG_S) == mismatch("cut-off", 10 * JOB_LAG_S) == ""
    assert "no job has asked" in mismatch("other", JOB_LAG_S + 1)


def test_a_shard_must_have_the_search_that_the_settings_give_its_job():
    cluster, scheduler = StateBuilder("guest"), scheduler_of(selfplay={"search_version": 2, "target_weight": 25})
    cluster.train_net(digest(1))
    job = cluster.enqueue(scheduler.build_task(cluster.state, GAME))
    spec = build_job_spec(cluster.state.jobs.active[job], NodeFolder(Path("data")), cores=1, seed=1)
    record = selfplay_settings(spec, by_net=True).to_record()

    def mismatch(**changes):
        head = SimpleNamespace(config_key=GAME, players=[ShardPlayer("", digest(1))], search=record | changes,
                               created_at=datetime.fromtimestamp(cluster.now, UTC))  # fmt: skip
        return SelfplayJobMatcher(cluster.state).mismatch_reason("guest", SimpleNamespace(header=head))

    assert (record["search"]["target_weight"], mismatch()) == (25, "")
    assert mismatch(search_version=1)
    on_gpu = selfplay_settings(spec, by_net=True, on_gpu=True).to_record()["search"]
    assert on_gpu != record["search"]
    assert not mismatch(search=on_gpu)
    assert mismatch(search=record["search"] | {"solver_effort": 0.0})
    assert mismatch(search=record["search"] | {"early_stop": 1000.0})
