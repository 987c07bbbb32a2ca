"""`ringrift-p2p nodes` stays readable with a thousand nodes."""

from rich.console import Console

from managers.report.status_records import NodeRow
from p2p.api.schemas.responses import NodeUsageRow
from p2p.cli.views.cluster_tables import (
    CAUSES_MAX,
    LISTED_MAX,
    format_voters_summary,
    jobs_table,
    models_table,
    nodes_table,
    render_members,
    slowdown_causes_table,
)
from p2p.membership.voters.records import VotersResponse
from tests.support.builders.cluster_state import A
from tests.support.builders.statuses import node_row
from tests.unit.cli.harness import job_row, model_row


def test_nodes_that_stand_out_come_first_and_the_others_in_groups():
    same = {"self": False, "session": 1, "gpus": 0, "memory_bytes": 0, "draining": False, "joined_at": 0.0}
    rows = [
        NodeRow(
            node_id=f"n{number}", alive=number != 777, cores=8 if number < 100 else 16, hardware="EPYC",
            games_per_h=2.0, public_key="", versions=None, **same,
        )
        for number in range(1000)
    ]  # fmt: skip
    console = Console(width=200)
    with console.capture() as printed:
        console.print(*render_members(rows, {}))
    summary, _, silent, _, *groups = printed.get().splitlines()
    assert summary.startswith("1000 nodes; unresponsive, draining or unable to work: 1.")
    assert silent.split()[:2] == ["n777", "down"]
    assert [it.split()[:6] for it in groups] == [
        ["900", "899", "EPYC", "16", "0", "1800"],
        ["100", "100", "EPYC", "8", "0", "200"],
    ]


def usage_row(role="worker", cpu=None, **jobs):
    return NodeUsageRow(role=role, jobs=jobs, now={"cpu": cpu}, recent={})


def test_the_leader_and_voters_come_first_and_a_node_that_is_down_has_no_usage():
    versions = {"ringrift": "0.5.0", "protocol": 0, "rules": A, "python": "3.11"}
    nodes = [
        node_row("a", alive=False, heard_ago_s=600),
        node_row("b", voter=True, draining=True, unfit="disk full"),
        node_row("c", voter=True, addresses=("c:8770",), versions=versions),
    ]
    table = nodes_table(nodes, {"a": usage_row(cpu=99), "c": usage_row("leader", cpu=40, selfplay=2)})
    assert [" ".join(row) for row in table.rows] == [
        "c up leader 0.5.0 c:8770 4 40% - - - 2 selfplay",
        "b draining, no new jobs: disk full voter - - 4 - - - - -",
        "a down for 10 min worker - - 4 - - - - -",
    ]


def test_a_large_cluster_lists_every_kind_of_notable_node_unless_all_are_wanted():
    gpu = {"index": 0, "name": "H100", "uuid": "a", "busy_percent": None, "memory_bytes": 8, "memory_free_bytes": None}
    notable_nodes = [
        node_row("leader"),
        node_row("voter", voter=True),
        node_row("draining", draining=True),
        node_row("faulty", gpu_devices=[gpu | {"trouble": "too hot"}, gpu | {"trouble": ""}]),
        node_row("unfit", unfit="disk full"),
    ]
    nodes = [node_row(f"n{number}") for number in range(LISTED_MAX)] + notable_nodes
    _, listed, gpus, groups = render_members(nodes, {"leader": usage_row("leader", cpu=20), "n0": usage_row(cpu=60)})
    assert [row[0] for row in listed.rows] == [node.node_id for node in notable_nodes]
    assert [row[-2:] for row in gpus.rows] == [("unknown", "too hot"), ("unknown", "-")]
    assert groups.rows[0][2:7] == ("unknown", "4", "0", "0", "40%")
    assert len(render_members(nodes, {}, list_all=True)[0].rows) == len(nodes)


def test_the_table_of_slowdowns_is_bounded():
    node = node_row("a", causes=[{"kind": "heat", "text": "too hot"}] * 3)
    assert len(slowdown_causes_table([node] * CAUSES_MAX).rows) == CAUSES_MAX


def test_a_job_shows_its_progress_or_else_why_it_waits():
    table = jobs_table([job_row(progress="3 games", left_s=600), job_row(reason="no core")], 2)
    assert [row[-2:] for row in table.rows] == [("10 min", "3 games"), ("-", "no core")]


def test_the_size_of_a_net_is_in_mebibytes():
    assert models_table([model_row(A, size_bytes=3 << 19)]).rows[0][-2] == "1.5"


def test_a_single_node_needs_no_voters_but_may_be_unable_to_write():
    response = VotersResponse(
        node_id="a", cluster_id="", leader_id=None, term=None, epoch=1, seq=2, version=3, trouble="disk full",
        waits_for="", voters=(),
    )  # fmt: skip
    assert format_voters_summary(response) == [
        "no leader, epoch 1, seq 2, version 3, cluster none, as seen by a",
        "single-node cluster: no voting needed",
        "this node cannot change the cluster's state: disk full",
    ]
    assert "cluster abc," in format_voters_summary(response.model_copy(update={"cluster_id": "abc"}))[0]
