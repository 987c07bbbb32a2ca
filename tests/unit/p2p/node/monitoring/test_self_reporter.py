"""What a node tells of itself, and by which way."""

import asyncio
from pathlib import Path
from types import SimpleNamespace

from p2p.gossip.member_record import MemberHealth, NodeMetadata
from p2p.membership.liveness.heartbeat_sender import RoundTripAndSkew
from p2p.node.monitoring.self_reporter import SelfReporter
from tests.support.builders.cluster_state import StateBuilder
from tests.unit.managers.test_pipeline import FULL, pipeline_of

ROOT = "ab" * 32


def test_files_and_health_travel_by_gossip_and_the_machine_by_heartbeat(tmp_path: Path):
    pipeline = pipeline_of(StateBuilder("a"), tmp_path)
    pipeline.node.machine.resources = FULL
    own = SelfReporter(pipeline, SimpleNamespace(manifest_root=ROOT), lambda: 100.0)

    async def describe() -> NodeMetadata:
        return own.build_gossip_record()  # the supervisor reads the loop's clock

    about, report = asyncio.run(describe()), own.build_heartbeat(RoundTripAndSkew(0.5, -1.0))
    assert about.manifest.hex() == ROOT
    assert about.health is not MemberHealth.OK
    assert report == pipeline.node.report.model_copy(update={"round_trip_s": 0.5, "clock_ahead_s": -1.0})
    assert (report.manifest, report.resources.unfit) == ("", FULL.unfit)
