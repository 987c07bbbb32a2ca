"""Three real nodes with different local settings share one configuration."""

import time

from p2p.doctor.local_node_probes import probe_running_node
from p2p.doctor.node_checks import check_settings_conflicts
from p2p.doctor.peer_probe import probe_peers
from tests.soak.settings_elections import await_leader, change_at_follower, found_cluster, read_effective, start
from tests.support.nodes.process_cluster import ProcessCluster
from tests.support.system.waiting import wait_until

CONFLICT = "games is [hex8_3p] (cluster: [square8_2p])"


def test_settings_outlast_the_founder_and_a_changed_flag_reaches_all_nodes(tmp_path):
    cluster = ProcessCluster(tmp_path, "abc")
    try:
        expected = found_cluster(cluster)
        change_at_follower(cluster, expected)
        wait_until(lambda: f"of c differ from the cluster's: {CONFLICT}" in str(cluster.request("b", path="/advice")))
        (warning,) = wait_until(lambda: check_settings_conflicts(probe_running_node(tmp_path / "c")[0], ()))
        assert CONFLICT in warning.message
        peers = probe_peers([f"127.0.0.1:{cluster.ports['b']}"], time.time, explicit={"games": ("hex8_3p",)})
        assert CONFLICT in check_settings_conflicts(None, peers)[0].message

        cluster.kill("a")
        await_leader(cluster, expected)
        start(cluster, "a", "seed=5")
        wait_until(lambda: all(read_effective(cluster, node) == {**expected, "seed": 5} for node in "abc"))
    finally:
        cluster.end()
