"""Three servers that know each other by address alone are a cluster, and outlive their leader."""

from pathlib import Path

from tests.soak.servers import healthy, outlive_the_leader, require_hosts, servers


def test_three_servers_by_address_are_three_healthy_voters_and_outlive_their_leader(tmp_path: Path):
    require_hosts()
    with servers(tmp_path) as cluster:
        cluster.joins_hosts = True
        for name in "cab":
            cluster.start(name)
        found = cluster.until(healthy)
        assert [it["notes"] for it in found if "nobody" in str(it["notes"])] == []
        outlive_the_leader(cluster)
