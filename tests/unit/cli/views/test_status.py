"""What people see of a loop: outcomes first, nothing that a terminal would obey, and nobody has to read it."""

import io
import json
import threading

from rich.console import Console

from managers.deciders.decision import wait_condition
from managers.events.records import ActivityLine
from managers.jobs.progress_summary import JobProgress
from managers.promotion.installer import champion_file_condition
from managers.report.node_status import JobActivity, StatusInputs, build_node_status
from managers.report.status_records import NodeStatus
from managers.state.commands import HaltAll
from managers.state.ports import JobUsage
from p2p.cli.views.displays import (
    WAITING_MAX,
    BackgroundWriter,
    JsonLinesDisplay,
    LiveDisplay,
    PlainTextDisplay,
)
from p2p.cli.views.status import LOOP_RENDERER, render_status
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from tests.support.builders.champion_ratings import rate_champion
from tests.support.builders.cluster_state import GAME, StateBuilder, digest, single_node

SETTINGS = Settings(node=NodeSettings(node_id="here"))


def shown(status: NodeStatus) -> str:
    console = Console(file=io.StringIO(), width=120, color_system=None)
    console.print(render_status(status))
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
    assert lines[0].startswith("RingRift loop here  process 77, up 3 min, seq ")
    assert lines[1].startswith(f"Training {GAME}: champion v1 wins 38 % against the bundled net")
    assert " ".join(lines[3].split()) == "game champion vs bundled Elo won against games per h newest reuse"
    assert lines[4].split()[:7] == [GAME, "v1", "(0000000000)", "38", "%", "(31-45)", "1410"]
    assert "heuristic 75 % (60-90)" in lines[4]
    assert any(line.startswith("expected  hex8_2p: next training starts in") for line in lines)
    assert f"waiting   hex8_2p: training: {status(loop).games[0].step.text}" in lines, "the same count everywhere"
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
    assert text.index("halted by admin: a test; resume with `ringrift loop --resume`") < text.index("champion")
    assert text.index(
        "The installed champion of hex8_2p on here is damaged. Canonical file has another digest."
    ) < text.index("won against")


def test_a_state_without_a_loop_says_so():
    found = shown(status(learning()).model_copy(update={"running": False, "data_dir": "/data"}))
    assert "not running; last state of /data" in found


def test_nothing_that_is_shown_steers_the_terminal():
    loop = single_node()
    loop.do(HaltAll(by="admin\x1b[2J", reason="\x1b]0;owned\x07[bold]"))
    text = shown(status(loop, waits=(wait_condition(GAME, "training", "\x1b[31m[red]x[/nope]"),), notes=("\x9b31m",)))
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
    assert [line.startswith(f"{GAME}: champion 0000000000 is waiting") for line in lines[1:]] == [True]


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


def test_the_last_live_picture_stays():
    out = io.StringIO()
    console = Console(file=out, width=120, force_terminal=True, color_system=None)
    with BackgroundWriter() as writer, LiveDisplay(writer, console, LOOP_RENDERER.view) as screen:
        screen.show_status(status(learning()))
    assert "won against" in out.getvalue()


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
