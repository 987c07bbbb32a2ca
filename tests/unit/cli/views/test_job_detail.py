"""One job in a terminal: only the fields that apply, in units that people read."""

from managers.report.job_records import JobDetail
from p2p.cli.views.job_detail import HISTORY_MAX, format_job
from p2p.cli.views.values import format_time
from tests.support.builders.cluster_state import GAME, A
from tests.unit.cli.harness import squeeze

QUEUED = {
    "id": "job-1", "kind": "selfplay", "game": GAME, "status": "queued", "why": "waiting for a node", "node": None,
    "queued_at": 1e9, "started_at": None, "attempts": 0, "attempts_max": 3, "losses": 0, "fence": 0, "progress": "",
    "reason": "", "cpu_s": None, "rss_bytes": None, "priority": 1, "cores": 2, "spec": {}, "outcome": None,
    "history": [],
}  # fmt: skip
FAILED_LOGS = "Output of failed or lost attempts: ringrift jobs log job-1 --previous"


def describe(**fields):
    return "\n".join(format_job(JobDetail(**QUEUED | fields)))


def list_added_lines(**fields):
    queued_lines = squeeze(describe())
    return [line for line in squeeze(describe(**fields)) if line not in queued_lines]


def test_a_queued_job_has_no_empty_fields():
    lines = squeeze(describe())
    assert lines[:3] == ["Job job-1", f"Kind selfplay of {GAME}", "Status queued: waiting for a node"]
    assert lines[3:] == [f"Queued {format_time(1e9)}", "Priority 1", "Cores 2"]


def test_a_running_job_has_its_progress_and_usage():
    assert list_added_lines(share=0.25, left_s=600, per_s=0.5, silent_s=4, rss_bytes=300 << 20, fence=7, net=A) == [
        "Net aaaaaaaaaa",
        "Done 25%",
        "Time left about 10 min",
        "Speed 1,800 games per hour",
        "Last activity 4 s ago",
        "Memory 300 MiB",
        "Output: ringrift jobs log job-1",
    ]
    assert "0.50 steps per second" in describe(kind="training", per_s=0.5)


def test_a_duration_needs_a_start_and_an_end():
    started, ended = f"Started {format_time(1e9 + 60)}", f"Ended {format_time(1e9 + 660)}"
    assert list_added_lines(started_at=1e9 + 60) == [started]
    assert list_added_lines(ended_at=1e9 + 660) == [ended]
    assert list_added_lines(started_at=1e9 + 60, ended_at=1e9 + 660) == [started, ended, "Ran for 10 min"]


def test_failed_and_lost_attempts_point_to_their_logs():
    assert list_added_lines(attempts=1) == ["Failed attempts 1 of 3", FAILED_LOGS]
    assert list_added_lines(losses=2) == ["Machines lost 2", FAILED_LOGS]


def test_only_selfplay_without_a_number_of_games_is_endless():
    assert describe(spec={"games": 0}).endswith("games  until stopped")
    assert describe(spec={"games": 5}).endswith("games  5")
    assert describe(spec={"games": 0}, kind="training").endswith("games  0")


def test_nested_records_are_indented_and_a_seed_can_be_copied():
    text = describe(
        outcome={
            "kind": "x",
            "seed": 123456,
            "gate": {"sims": [1, 2]},
            "rows": [{"wins": 3, "ok": True}],
            "samples": 25600,
        }
    )
    assert text.endswith(
        "\nResult\n  seed     123456\n  gate\n    sims  1 2\n  rows\n    wins 3, ok yes\n  samples  25,600"
    )


def test_a_long_history_is_cut_to_its_end():
    event = {"seq": 1, "type": "CLAIMED", "timestamp": 1e9, "source": "a", "event_id": "", "payload": {}}
    assert list_added_lines(history=[event]) == ["History", f"{format_time(1e9)} CLAIMED"]
    title, *lines = list_added_lines(history=[event] * HISTORY_MAX + [event | {"text": "it started"}])
    assert (title, len(lines)) == (f"History (the last {HISTORY_MAX} events)", HISTORY_MAX)
    assert lines[-1].endswith("it started")
