"""Three servers that know each other by address alone are a cluster, and outlive their leader."""

import os
from pathlib import Path

import pytest

from tests.soak.servers import healthy, hindered, outlive_the_leader, servers


def test_three_servers_by_address_are_three_healthy_voters_and_outlive_their_leader(tmp_path: Path):
    if why := hindered():
        if os.environ.get("CI") == "true" and "missing" in why:
            pytest.fail(why)
        pytest.skip(f"SKIPPED LOUDLY: {why}")
    with servers(tmp_path) as cluster:
        for name in "cab":
            cluster.start(name)
        found = cluster.until(healthy)
        assert [it["notes"] for it in found if "nobody" in str(it["notes"])] == []
        outlive_the_leader(cluster)
