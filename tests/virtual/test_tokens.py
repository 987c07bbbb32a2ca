"""Tokens at nodes: one to look works everywhere until it is revoked, and orders need that of the cluster."""

import http.client
import json
from contextlib import closing, suppress

from tests.support.nodes.process_cluster import WAIT_S, is_converged

CLUSTER = {"RINGRIFT_CLUSTER_AUTH_TOKEN": "cluster-token-of-a-test"}
ADMIN = "admin-token-of-a-test"
FAR = {"Via": "1.1 x"}  # as from another machine


def ask(cluster, name: str, method: str, path: str, token: str = "", **headers: str) -> tuple[int, str]:
    """The status and the text of an answer."""
    shown = {"Authorization": f"Bearer {token}"} if token else {}
    with closing(cluster.connection(name, 30.0)) as connection:
        connection.request(method, path, "{}" if method == "POST" else None, {**shown, **headers})
        answer = connection.getresponse()
        return answer.status, answer.read().decode()


def test_who_may_look_and_who_may_order(cluster, tmp_path):
    cluster.start("a", environment={**CLUSTER, "RINGRIFT_ADMIN_TOKEN": ADMIN})
    cluster.until(lambda found: found[0]["role"] == "leader")
    cluster.start("b", "a", environment=CLUSTER)
    cluster.start("c", "a", environment=CLUSTER)
    cluster.until(lambda found: is_converged(found) and found[0]["voters"] == ["a", "b", "c"])

    made = cluster.command("tokens", "create", "--look", "--json", "--data-dir", str(tmp_path / "a"))
    (row,) = json.loads(made.stdout)["tokens"]
    assert ask(cluster, "b", "POST", "/admin/halt")[0] == 409, "b has no token for the leader"
    cluster.kill("a")
    (leader,) = {str(it["leader_id"]) for it in cluster.until(is_converged)}
    follower = "b" if leader == "c" else "c"

    for name in (leader, follower):
        assert ask(cluster, name, "GET", "/status", row["token"], **FAR)[0] == 200
        assert ask(cluster, name, "POST", "/cluster/join", row["token"], **FAR)[0] == 403
        assert ask(cluster, name, "POST", "/admin/halt")[0] in {401, 409}
        assert "admin token" in cluster.command("tokens", "create", "--data-dir", str(tmp_path / name)).stderr
        for order in ("halt", "resume"):
            assert ask(cluster, name, "POST", f"/admin/{order}", ADMIN)[0] == 200

    with closing(cluster.connection(follower, WAIT_S)) as stream:
        shown = {**FAR, "Authorization": f"Bearer {row['token']}", "Accept": "text/event-stream"}
        stream.request("GET", "/events", headers=shown)
        events = stream.getresponse()
        assert events.status == 200
        revoked = ask(cluster, leader, "POST", f"/admin/nodes/{row['node']}/remove", ADMIN)
        assert revoked[0] == 200, revoked
        with suppress(http.client.IncompleteRead):
            events.read()  # until the node ends the stream
    assert ask(cluster, follower, "GET", "/status", row["token"], **FAR)[0] == 401
