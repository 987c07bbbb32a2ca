"""Three nodes with different local settings share one configuration."""

import time
from functools import partial
from unittest import mock

from p2p.doctor.node_checks import check_settings_conflicts
from p2p.doctor.node_probes import probe_running_node
from p2p.doctor.peer_probe import probe_peers
from tests.soak.settings_elections import await_leader, change_at_follower, found_cluster, read_effective, start

CONFLICT = "games is [hex8_3p] (cluster: [square8_2p])"


def test_settings_outlast_the_founder_and_a_changed_flag_reaches_all_nodes(cluster, tmp_path):
    cluster.ports = {name: cluster.ports[name] for name in "abc"}
    expected = found_cluster(cluster)
    change_at_follower(cluster, expected)
    cluster.wait(lambda: f"of c differ from the cluster's: {CONFLICT}" in str(cluster.request("b", path="/advice")))
    (warning,) = cluster.wait(lambda: check_settings_conflicts(probe_running_node(tmp_path / "c")[0], ()))
    assert CONFLICT in warning.message
    with mock.patch("asyncio.run", partial(cluster.call, "a")):  # its own event loop would not let the nodes run
        peers = probe_peers([f"127.0.0.1:{cluster.ports['b']}"], time.time, explicit={"games": ("hex8_3p",)})
    assert CONFLICT in check_settings_conflicts(None, peers)[0].message

    cluster.kill("a")
    await_leader(cluster, expected)
    start(cluster, "a", "seed=5")
    cluster.wait(lambda: all(read_effective(cluster, node) == {**expected, "seed": 5} for node in "abc"))
