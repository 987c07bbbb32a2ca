"""A condition of one node shows in every view, also on the leader, and never fails `/health`."""

import json
import socket
from contextlib import closing

from p2p.membership.liveness.gossip_service import CUT_OFF
from tests.support.nodes.process_cluster import REQUEST_S

TYPE = "PortUnavailable"


def affected(response):
    return [condition["node"] for condition in response.get("conditions", ()) if condition["type"] == TYPE]


def get(cluster, node, path):
    with closing(cluster.connection(node, 6 * REQUEST_S)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        assert response.status == 200
        return response.read().decode()


def test_a_members_condition_reaches_every_view_and_clears(cluster):
    cluster.start("a")
    cluster.until(lambda statuses: statuses[0]["role"] == "leader")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        cluster.start("b", "a", f"node.metrics_port={taken.getsockname()[1]}")
        cluster.until(lambda statuses: all(affected(status) == ["b"] for status in statuses))
    for node in cluster.processes:
        health = json.loads(get(cluster, node, "/health"))
        assert affected(health) == ["b"]
        assert any("set node.metrics_port" in line for line in health["degraded"]) is (node == "b")
        (row,) = (row for row in json.loads(get(cluster, node, "/advice"))["advice"] if TYPE in row["id"])
        assert row["text"].startswith("b: port")
        assert row["why"].startswith("Set node.metrics_port")
        assert f'ringrift_conditions{{severity="warning",type="{TYPE}"}} 1.0' in get(cluster, node, "/metrics")
    cluster.stop("b")
    cluster.start("b", "a")
    cluster.until(lambda statuses: not any(map(affected, statuses)))


def test_a_node_that_loses_all_others_at_once_suspects_its_own_network(cluster):
    def suspects_itself(node):
        return any(condition.message == CUT_OFF for condition in cluster.conditions(node))

    cluster.start_voters()
    cluster.partition("c", "ab")
    cluster.wait(lambda: suspects_itself("c"))
    assert not suspects_itself("a")
    cluster.heal("c")
    cluster.wait(lambda: not suspects_itself("c"))
