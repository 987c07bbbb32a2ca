"""What people see of a loop: outcomes first, nothing that a terminal would obey, and nobody has to read it."""

import io
import json
import threading
from types import SimpleNamespace

import pytest
from rich.console import Console

from managers.deciders.decision import wait_condition
from managers.events.records import ActivityLine
from managers.jobs.progress_summary import JobProgress
from managers.promotion.installer import champion_file_condition
from managers.report.diagnostics.advice import FROM_SCRATCH_HINT
from managers.report.diagnostics.advice_records import Advice
from managers.report.node_status import JobActivity, StatusInputs, build_node_status
from managers.report.status_records import NodeStatus, PredictedMilestone
from managers.runtime.condition import Condition, ConditionType
from managers.state.commands import HaltAll
from managers.state.ports import JobUsage
from p2p.cli.node_commands.status import render_node_status
from p2p.cli.views import status as status_view
from p2p.cli.views.displays import (
    WAITING_MAX,
    BackgroundWriter,
    JsonLinesDisplay,
    PlainTextDisplay,
)
from p2p.cli.views.status import StatusRenderFunctions, summarize_game_configs
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from tests.support.builders.champion_ratings import rate_champion
from tests.support.builders.cluster_state import GAME, StateBuilder, digest, single_node
from tests.support.builders.statuses import PLAIN, champion_status, game_status
from tests.unit.cli.harness import job_row, render_lines

SETTINGS = Settings(node=NodeSettings(node_id="here"))
LOOP_RENDERER = StatusRenderFunctions(render_node_status, summarize_game_configs, 60.0)


def shown(status: NodeStatus) -> str:
    console = Console(file=io.StringIO(), width=120, color_system=None)
    console.print(render_node_status(status))
    assert isinstance(console.file, io.StringIO)
    return console.file.getvalue()


def learning() -> StateBuilder:
    loop = single_node()
    loop.count_games(1000, 12_800)
    loop.add_champion(digest(1), elo=1410.0)
    loop.train_and_gate(digest(2), "failed", elo=1400)
    loop.train_and_gate(digest(3), "failed", elo=1412.0)
    return loop


def status(loop: StateBuilder, **more: object) -> NodeStatus:
    return build_node_status(StatusInputs(loop.state, SETTINGS, loop.now + 360, (GAME,), running=True, pid=77, **more))  # type: ignore[arg-type]


def test_outcomes_stand_first():
    loop = learning()
    rate_champion(loop, 1410)
    job = loop.start_selfplay()
    text = shown(
        status(
            loop,
            waits=(wait_condition(GAME, "training", "12 of 1500 new games"),),
            work={job: JobActivity({"games": 31}, JobUsage(300 << 20, 12.0, 0.0), JobProgress(progress="31 games"))},
            games_per_h={GAME: 900.0},
            uptime_s=200.0,
        )
    )
    lines = [line.rstrip() for line in text.splitlines()]
    assert lines[0].startswith(f"Training {GAME}: champion v1 wins 38 % against the bundled net")
    assert "RingRift loop here  process 77, up 3 min, seq " in text
    row = next(line for line in lines if line.startswith(GAME))
    assert " ".join(row.split()).startswith(f"{GAME} v1 1410 ± 40 heuristic 75 % (60-90)")
    assert any("31 games" in line and line.split()[-2:] == ["12", "300"] for line in lines)


def test_the_elo_of_the_champion_has_its_bounds():
    loop = single_node()
    loop.add_champion(digest(1), elo=1410.0)
    assert "1410 ± 30" in shown(status(loop))


def test_what_a_person_should_look_at_stands_above_the_table():
    loop = learning()
    loop.do(HaltAll(by="admin", reason="a test"))
    text = shown(
        status(
            loop,
            conditions=(
                champion_file_condition("Damaged", "canonical file has another digest", GAME).model_copy(
                    update={"node": SETTINGS.node.node_id}
                ),
            ),
        )
    )
    assert text.index("halted by admin: a test; resume with `ringrift loop --resume`") < text.index("won against")
    assert text.index(
        "The installed champion of hex8_2p on here is damaged. Canonical file has another digest."
    ) < text.index("won against")


def test_a_state_without_a_loop_says_so():
    found = shown(status(learning()).model_copy(update={"running": False, "data_dir": "/data"}))
    assert "not running; last state of /data" in found


def test_nothing_that_is_shown_steers_the_terminal():
    loop = single_node()
    loop.do(HaltAll(by="admin\x1b[2J", reason="\x1b]0;owned\x07[bold]"))
    text = shown(status(loop, notes=("\x1b[31m[red]x[/nope]", "\x9b31m")))
    assert not {"\x1b", "\x07", "\x9b"} & set(text)
    assert "[red]x[/nope]" in text


def outcome(text: str, weight: str = "outcome") -> ActivityLine:
    return ActivityLine.model_validate({"at": 10.0, "event": "e", "game": GAME, "weight": weight, "text": text})


def test_plain_lines_leave_out_steps_and_repeat_nothing():
    out = io.StringIO()
    with BackgroundWriter() as writer:
        screen = PlainTextDisplay(writer, out, LOOP_RENDERER)
        screen.show_outcome(outcome("a step", "step"))
        screen.show_outcome(outcome("a new champion"))
        for uptime_s in (0.0, 30.0, 61.0):
            screen.show_status(status(learning(), uptime_s=uptime_s))
    lines = out.getvalue().splitlines()
    assert lines[0].endswith(f" {GAME}: a new champion")
    assert [line.startswith(f"{GAME}: champion v1 is waiting") for line in lines[1:]] == [True]


def test_json_lines_hold_everything_that_happened():
    out = io.StringIO()
    with BackgroundWriter() as writer:
        screen = JsonLinesDisplay(writer, out, lambda: 11.0)
        screen.show_outcome(outcome("a step", "step"))
        screen.show_message("a port is taken")
        screen.show_status(status(learning()))
    found = [json.loads(line) for line in out.getvalue().splitlines()]
    assert [(it["event"], it["text"], it["at"]) for it in found] == [
        ("e", "a step", 10.0),
        ("said", "a port is taken", 11.0),
    ]


class Blocked(io.StringIO):
    """A terminal that nobody reads, until it is let go."""

    def __init__(self) -> None:
        super().__init__()
        self.go = threading.Event()

    def write(self, text: str) -> int:
        self.go.wait(60)
        return super().write(text)


def test_nobody_waits_for_a_reader_who_does_not_read():
    out = Blocked()
    with BackgroundWriter() as writer:
        screen = PlainTextDisplay(writer, out, LOOP_RENDERER)
        for number in range(10 * WAITING_MAX):
            screen.show_message(str(number))
        out.go.set()
    assert len(out.getvalue().splitlines()) <= WAITING_MAX + 1


class Gone(io.StringIO):
    """A pipe whose reader has gone."""

    def write(self, _text: str) -> int:
        raise BrokenPipeError


def test_the_loop_goes_on_when_its_reader_has_gone(monkeypatch):
    monkeypatch.setattr("p2p.cli.views.displays.redirect_to_devnull", lambda _out: None)
    with BackgroundWriter() as writer:
        screen = PlainTextDisplay(writer, Gone(), LOOP_RENDERER)
        screen.show_message("one")
        screen.show_message("two")


MILESTONES = (PredictedMilestone(what="verdict", in_s=60, text="a result soon"),)


def status_of(*games, **fields):
    return PLAIN.model_copy(update={"games": games, **fields})


@pytest.mark.parametrize("needs_attention", [False, True])
def test_the_body_has_jobs_outcomes_and_notes(monkeypatch, needs_attention):
    monkeypatch.setattr(status_view, "JOBS_SHOWN_MAX", 1)
    node_status = status_of(
        gpu_efficiency=SimpleNamespace(needs_attention=needs_attention, text="90 % used.", why=""),
        jobs=(job_row(reason="no core"),) * 2,
        jobs_total=5,
        recent=(outcome("promoted"),),
        notes=("old driver",),
    )
    lines = render_lines(status_view.render_status_body(node_status))
    assert ("rented 90 % used." in lines) is not needs_attention
    assert {"job-1 running no core - -", "and 4 more"} <= set(lines)
    assert lines[-2].endswith("promoted")
    assert lines[-1] == "note: old driver"


def test_a_plain_line_has_the_forecast_and_is_repeated_only_for_another_champion():
    def summarize(champion):
        game = game_status(champion=champion, step=None, training="idle", milestones=MILESTONES)
        return status_view.summarize_game_configs(status_of(game))

    assert list(summarize(None).values()) == [f"{GAME}: idle; a result soon"]
    keys = summarize(champion_status(1)).keys()
    assert keys == summarize(champion_status(1, elo=9)).keys()
    assert keys != summarize(champion_status(1, sha256=digest(9))).keys()


@pytest.mark.parametrize(
    ("headline", "rows", "covered", "lines"),
    [
        ("a", ["Headline.", "b"], None, ["Headline. Detail.", "b"]),
        ("standstill", ["Detail."], None, ["Headline.", "Detail."]),
        ("standstill", "", None, ["Headline. Detail."]),
        ("a", "ab", ["a"], ["Rolled back. It lost.", "b"]),
    ],
)
def test_no_advice_is_given_twice(monkeypatch, headline, rows, covered, lines):
    advice = build_advice(headline, [{"id": name, "level": "warn", "text": name} for name in rows])
    monkeypatch.setattr(status_view, "build_advice", lambda _: advice)
    summary = None if covered is None else SimpleNamespace(recommendation=SimpleNamespace(covered_advice=covered))
    rollback = Condition(type=ConditionType.CHAMPION_ROLLED_BACK, message="Rolled back.", detail="It lost.")
    assert [text.plain for text in status_view.render_advice(status_of(conditions=(rollback,)), summary)] == lines


def test_advice_has_its_cost_and_the_rest_is_counted(monkeypatch):
    rows = [{"id": "a", "level": "warn", "text": "Slow.", "why": "Hot.", "cost": "$2"}] * (
        status_view.ADVICE_SHOWN_MAX + 1
    )
    monkeypatch.setattr(status_view, "build_advice", lambda _: build_advice("fine", rows, more=3))
    *_, last_row, rest, hint = (text.plain for text in status_view.render_advice(PLAIN))
    assert (last_row, hint) == ("Slow. Hot. It costs $2.", FROM_SCRATCH_HINT)
    assert "4 not shown" in rest


def build_advice(headline_id, rows, more=0):
    headline = {"id": headline_id, "level": "bad", "text": "Headline.", "second": "Detail."}
    return Advice(at=1, headline=headline, advice=rows, more=more)


@pytest.mark.parametrize(("role", "leader"), [("leader", "gpu-1"), ("follower", None)])
def test_the_role_names_a_leader_only_if_that_is_another_node(role, leader):
    text = status_view.format_node_role(
        status_of(role=role, leader_id=leader, epoch=2, alive_peer_count=0, cluster_id="abc")
    )
    assert text == f"role {role}, epoch 2, other nodes online: 0, cluster abc"
