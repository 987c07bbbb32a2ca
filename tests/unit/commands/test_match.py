"""`ringrift match` between players without a search."""

from ringrift_core.commands.match import run_match_command


def test_the_last_agent_fills_the_remaining_seats():
    _, *rows, verdict = run_match_command("hex8_3p", "greedy,random", 3, 1, as_json=False).splitlines()
    assert [row.split()[0] for row in rows] == ["greedy", "random", "random"]
    assert sum(int(row.split()[2]) for row in rows) == 3
    assert verdict.startswith("greedy against random is undecided")
