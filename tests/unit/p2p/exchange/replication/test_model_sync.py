"""A slow download of a champion is normal; one that stops or fails is reported."""

from types import SimpleNamespace

from managers.cluster.download_reports import PendingNetDownload
from p2p.exchange.replication.model_sync import DEADLINE_MIN_S, ChampionInstallMonitor
from ringrift_core.config.schema import Settings
from tests.support.builders.cluster_state import A, StateBuilder
from tests.support.nodes.lone_node import StubNode


def test_download_is_reported_only_without_new_chunks():
    node = StubNode(
        StateBuilder(), settings=Settings(), installer=SimpleNamespace(installed={}), is_write_blocked=lambda: False
    )
    awaited = {}
    monitor = ChampionInstallMonitor(node, lambda: awaited)

    def observe(share, problem=""):
        awaited[A] = PendingNetDownload(share=share, problem=problem)
        monitor.record_progress()
        monitor._duty.advance_time(0.9 * DEADLINE_MIN_S)
        return node.duties.statuses[0].state

    assert [observe(share) for share in (0.0, 0.1, 0.2, 0.2, 0.3)] == ["ok", "ok", "ok", "overdue", "ok"]
    assert observe(0.0, "no node has it") == observe(0.3) == "failing"
