"""`ringrift-p2p nodes` stays readable with a thousand nodes."""

from rich.console import Console

from managers.report.status_records import NodeRow
from p2p.cli.views.cluster_tables import render_members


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
