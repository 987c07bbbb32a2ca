"""Outages of nodes reach the advice, the incident history and a webhook."""

import sqlite3
from contextlib import closing

from managers.events.catalog import INCIDENT_TYPES
from managers.machine.node_folder import NodeFolder
from tests.support.nodes.process_cluster import is_converged
from tests.support.system.webhook_receiver import SECRET
from tests.support.virtual.webhook import Webhook

NAMES = "abc"


def read_events(cluster, node):
    events = cluster.request(node, path="/events?weight=outcome,trouble&limit=1000").get("events", ())
    return "\n".join(event["text"] for event in events)


def read_saved(cluster, node):
    with closing(sqlite3.connect(NodeFolder(cluster.folder / node).node_state)) as database:
        return str(database.execute("SELECT value FROM records WHERE kind = 'event/1'").fetchall())


def test_outages_are_sent_once_and_their_history_survives_killing_all_nodes(cluster, webhook):
    def count_sent(text):
        return len(webhook.texts_with(text))

    cluster.scheduler.timer_slack_s = 0.2
    for name in NAMES:
        cluster.start(name, NAMES)
    leader = cluster.until(lambda statuses: is_converged(statuses) and len(statuses[0]["voters"]) == 3)[0]["leader_id"]
    cluster.wait(lambda: count_sent("No machine is accepting jobs. All nodes only coordinate."))
    for name in NAMES:
        cluster.wait(lambda name=name: "No machine is accepting jobs" in read_events(cluster, name))
    cluster.wait(lambda: cluster.request(leader, path="/advice")["headline"]["text"] == "No machine is accepting jobs.")

    cluster.kill(leader)
    cluster.wait(lambda: count_sent(f"{leader} is down. Check"))
    successor = cluster.until(is_converged)[0]["leader_id"]
    (survivor,) = set(NAMES) - {leader, successor}
    cluster.wait(lambda: f"is the new leader, replacing {leader}" in read_events(cluster, survivor))

    cluster.kill(successor)
    cluster.wait(lambda: count_sent("No majority: 1 of 3"))
    cluster.wait(lambda: "No majority: 1 of 3" in read_saved(cluster, survivor))
    cluster.kill(survivor)
    for name in NAMES:
        cluster.start(name, NAMES)
    cluster.wait(lambda: count_sent("back after being down"))
    cluster.wait(lambda: f"Resolved: {leader} is back" in read_events(cluster, survivor))
    assert count_sent(f"{leader} is down.") == count_sent("All nodes only coordinate.") == 1, webhook.payloads

    history = cluster.command("incidents", "--data-dir", str(cluster.folder / survivor)).stdout
    expected = (f"{leader} is down.", "No majority", "not been shut down cleanly", f"Resolved: {leader} is back")
    positions = [history.rindex(text) if "Resolved" in text else history.index(text) for text in expected]
    assert positions == sorted(positions), history
    assert "The quorum is at risk" in history
    assert {line.split()[3] for line in history.splitlines()} == INCIDENT_TYPES


def test_the_list_of_nodes_shows_an_outage_before_the_lease_expires(cluster):
    for name in "ab":
        cluster.start(name, "a" if name == "b" else (), "jobs.lease_seconds=600")
    cluster.until(is_converged)
    cluster.kill("b")
    cluster.wait(lambda: "b is down." in read_events(cluster, "a"))
    rows = cluster.request("a", path="/nodes")["nodes"] + cluster.request("a", path="/status?peers=full")["peers"]
    assert [row["alive"] for row in rows if row["node_id"] == "b"] == [False, False]


def test_the_test_command_reports_each_receiver(cluster, webhook):
    broken = Webhook(cluster, status=404)
    cluster.start("a", (), f"notify.urls={broken.url}")
    cluster.until(is_converged)
    arguments = ("notify", "test", "--data-dir", str(cluster.folder / "a"))
    result = cluster.command(*arguments)
    assert result.returncode != 0
    assert result.stdout.splitlines() == [
        "delivered: notify.url responded with status 204",
        "failed: notify.urls[0] responded with status 404",
    ]
    broken.status = 204
    assert cluster.command(*arguments).returncode == 0
    assert [payload["kind"] for payload in webhook.payloads].count("test") == 2
    assert SECRET not in cluster.read_log()
