"""Nodes in containers with fewer cores and less memory than their machine."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from tests.support.nodes.process_cluster import ProcessCluster
from tests.support.system.fake_container import KINDS, MEMORY_BYTES, USED_BYTES, require_mount_namespace

SETTINGS = ("node.disk_floor_gb=0", "node.metrics_port=0", "node.health_port=0", "jobs.stop_seconds=1")


def playing(statuses: Sequence[Mapping[str, Any]]) -> bool:
    return all(it["work_queue"]["running"] for it in statuses)


def test_a_node_in_a_container_starts_as_many_jobs_as_it_has_cores(tmp_path: Path):
    """One node for each way to set the limits; they start together, which saves time."""
    require_mount_namespace()
    names = dict(zip("abc", KINDS, strict=True))
    cluster = ProcessCluster(tmp_path, "abc", SETTINGS)
    try:
        for name, kind in names.items():
            cluster.start(name, module=("-m", "tests.support.system.fake_container", kind, "-P", "-m", "p2p"))
        found: Sequence[Mapping[str, Any]] = cluster.until(playing)
    finally:
        cluster.end()
    free = MEMORY_BYTES - USED_BYTES
    machines = [{name: it["self"][name] for name in ("cores", "memory_bytes", "memory_free_bytes")} for it in found]
    assert machines == 3 * [{"cores": 1, "memory_bytes": MEMORY_BYTES, "memory_free_bytes": free}]
    assert [it["jobs_total"] for it in found] == [1, 1, 1]
