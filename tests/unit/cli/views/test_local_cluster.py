"""What people see of a local cluster: outcomes, every node with what it says of itself, what is missing and why."""

import io
import json
import sysconfig
from dataclasses import replace
from pathlib import Path

from rich.console import Console

from managers.cluster.game_rates import NodeThroughput
from managers.cluster.heartbeat_table import NodesSnapshot
from managers.events.records import ActivityLine
from managers.events.transition_text import describe_transitions
from managers.report.node_status import StatusInputs, build_node_status
from managers.report.status_records import CandidateStage, JobStatusRow, NetInstallStatus, NodeStatus
from managers.state.commands import HaltAll, Join
from p2p.cli.views.displays import BackgroundWriter, PlainTextDisplay
from p2p.cli.views.live_view import SummaryFeed
from p2p.cli.views.local_cluster import (
    REPEAT_S,
    ClusterJsonLinesDisplay,
    render_cluster,
    summarize_cluster,
)
from p2p.cli.views.status import StatusRenderFunctions
from p2p.local_cluster.launch_plan import plan_nodes
from p2p.local_cluster.status_snapshot import (
    ActivityLineDeduplicator,
    LocalClusterSnapshot,
    LocalNodeSnapshot,
    describe_missing_champions,
)
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from tests.support.builders.cluster_state import GAME, digest, single_node
from tests.support.builders.statuses import PLAIN, game_status, with_conditions
from tests.unit.cli.harness import job_row, render_lines

PLANS = plan_nodes(NodeSettings(data_dir=Path("/data/c")), 3, 4, many_hosts=True)
CHAMPION = digest(1)
CLUSTER_RENDERER = StatusRenderFunctions(lambda view: render_cluster(view, SummaryFeed()), summarize_cluster, 5.0)


def said(name: str, *, has: bool = True, **more: object) -> NodeStatus:
    """What a node says of a cluster with a champion."""
    loop = single_node()
    loop.count_games(1000, 12_800)
    loop.add_champion(digest(1), elo=1410.0)
    settings = Settings(node=NodeSettings(node_id=name))
    for plan in PLANS:
        loop.do(Join(node=plan.name, session=1, cores=plan.cores))
    seen = NodesSnapshot(outputs={plan.name: NodeThroughput(360.0) for plan in PLANS})
    known = StatusInputs(loop.state, settings, loop.now + 60, (GAME,), games_per_h={GAME: 1080.0}, known_nodes=seen)
    status = build_node_status(replace(known, running=True, pid=7))
    where = NetInstallStatus(nodes=(name,) if has else (), missing=() if has else (name,))
    update = {"role": "follower", "leader_id": "node-2", "cluster_id": "ab" * 16, "epoch": 5}
    return with_conditions(status.model_copy(update={**update, "model_distribution": {CHAMPION: where}, **more}))


def training(node: str, progress: str) -> JobStatusRow:
    return JobStatusRow(
        id="training-1", kind="training", game=GAME, status="running", node=node, queued_at=1.0, started_at=2.0,
        attempts=1, progress=progress, reason="", cpu_s=None, rss_bytes=None,
    )  # fmt: skip


def sight(*statuses: NodeStatus | None, aim: str = "a champion on every node", **more: object) -> LocalClusterSnapshot:
    nodes = tuple(
        LocalNodeSnapshot(
            plan, "running" if status else "starts again", 7, 0 if status else 2, status, "no answer in 2 s"
        )
        for plan, status in zip(PLANS, statuses, strict=True)
    )
    return LocalClusterSnapshot(nodes, (GAME,), 120.0, aim, **more)  # type: ignore[arg-type]


def shown(found: LocalClusterSnapshot) -> list[str]:
    console = Console(file=io.StringIO(), width=140, color_system=None)
    console.print(CLUSTER_RENDERER.view(found))
    assert isinstance(console.file, io.StringIO)
    return [line.rstrip() for line in console.file.getvalue().splitlines()]


def test_outcomes_stand_before_the_nodes_and_what_is_missing_is_named():
    leading = said("node-2", role="leader", jobs=(training("node-2", "step 3 of 9, loss 1.250"),))
    follower = said("node-1", has=False, jobs=(training("node-2", ""),))
    lines = shown(sight(follower, leading, None))
    text = "\n".join(lines)
    assert lines[0].startswith("RingRift on 3 nodes  up 2 min, http://127.0.0.1:8770/dashboard")
    assert text.index("1410 ± 30") < text.index("node-2: training of hex8_2p: step 3 of 9, loss 1.250")
    assert "node-1: training" not in text
    assert text.index("loss 1.250") < text.rindex("127.0.0.1:8770")
    rows = {line.split()[0]: line.split() for line in lines if "127.0.0." in line}
    assert rows["node-1"][1:] == ["follower", "127.0.0.1:8770", "yes", "2", "0", "360", "0"]
    assert rows["node-2"][1:] == ["leader", "127.0.0.2:8770", "yes", "1", "1", "360", "0"]
    assert rows["node-3"][1:] == ["-", "127.0.0.3:8770", "restarting", "1", "0", "360", "2"]
    assert "leader    node-2, epoch 5" in lines
    assert f"missing   the {GAME} champion {CHAMPION[:10]} is not installed on node-1, node-3" in lines


def test_the_cluster_is_told_of_by_the_node_that_leads_whoever_has_the_highest_epoch():
    leading = said("node-2", role="leader", epoch=5)
    late = said("node-1", role="follower", epoch=9)
    assert sight(late, leading, None).leader_status is leading
    assert sight(late, None, None).leader_status is late
    assert sight(None, None, None).leader_status is None


def test_nothing_is_missing_once_every_node_says_that_it_has_the_champion():
    everybody = [said(plan.name) for plan in PLANS]
    assert list(describe_missing_champions(sight(*everybody))) == []
    assert list(describe_missing_champions(sight(None, None, None))) == ["no node has responded yet"]
    other = said("node-3").model_copy(
        update={"champions": {GAME: everybody[0].champions[GAME].model_copy(update={"sha256": digest(2)})}}
    )
    assert list(describe_missing_champions(sight(*everybody[:2], other))) != []
    assert list(describe_missing_champions(sight(everybody[0], everybody[1], said("node-3", champions={})))) != []


def test_trainings_are_shown_before_games_however_many_there_are():
    games = tuple(training("node-1", "31 games").model_copy(update={"kind": "selfplay"}) for _ in range(20))
    busy = sight(said("node-1", jobs=games), said("node-2", jobs=(training("node-2", "step 3 of 9"),)), None)
    lines = [line for line in shown(busy) if f" of {GAME}: " in line]
    assert lines[0] == f"busy      node-2: training of {GAME}: step 3 of 9"
    assert lines[1].endswith(f"node-1: selfplay of {GAME}: 31 games")
    assert len(lines) == 1 + 7 + sum("not installed" in line for line in lines)


def test_nodes_that_have_not_found_each_other_are_said_to():
    apart = sight(said("node-1", cluster_id="cd" * 16), said("node-2"), None)
    assert any("they are in 2 clusters" in line for line in shown(apart))


def test_a_cluster_of_which_nobody_answers_has_a_picture_too():
    lines = shown(sight(None, None, None))
    assert "leader    none: no node has responded yet" in lines


def test_plain_lines_tell_each_outcome_once_whoever_leads():
    def told(text: str) -> ActivityLine:
        return ActivityLine(at=3.0, event="e", game=GAME, weight="outcome", text=text)

    first, second = said("node-1", recent=(told("one"),)), said("node-2", recent=(told("one"), told("two")))
    out, news = io.StringIO(), ActivityLineDeduplicator()
    with BackgroundWriter() as writer:
        screen = PlainTextDisplay(writer, out, CLUSTER_RENDERER)
        for found in (sight(first, None, None), sight(None, None, None), sight(None, second, None)):
            for outcome in news.filter_new(found.leader_status):
                screen.show_outcome(outcome)
            screen.show_status(found)
    lines = out.getvalue().splitlines()
    assert [line[9:] for line in lines if line.endswith((": one", ": two"))] == [f"{GAME}: one", f"{GAME}: two"]
    assert sum("1 of 3 nodes responding" in line for line in lines) == 1


def test_a_missing_majority_is_shown_only_after_the_start():
    health = said("node-1").health.model_copy(update={"status": "failing", "reasons": ("no majority",)})
    starting = replace(sight(*(said(plan.name, health=health) for plan in PLANS)), uptime_s=10.0)
    assert shown(starting)[1:] == list(CLUSTER_RENDERER.summary(starting).values()) == ["starting the nodes"]
    crashed = replace(sight(starting.leader_status, None, None), uptime_s=10.0)
    for view in (replace(starting, has_started=True), replace(starting, uptime_s=61.0), crashed):
        assert "node-1 is failing" in shown(view)[1]
        assert "node-1: failing" in CLUSTER_RENDERER.summary(view).values()


def test_the_start_lasts_until_the_nodes_have_become_voters():
    healthy = said("node-1")
    names = tuple(plan.name for plan in PLANS)
    follower = healthy.model_copy(update={"voters": names})
    for voter_count in range(4):
        founder = healthy.model_copy(update={"voters": names[:voter_count]})
        view = replace(sight(founder, follower, follower), uptime_s=10.0)
        assert view.is_starting is (voter_count < 3)

    without_voters = sight(healthy, healthy, healthy)
    assert not without_voters.is_starting, "the start has a time limit"
    assert not replace(without_voters, nodes=without_voters.nodes[:2], uptime_s=10.0).is_starting


def test_advice_has_the_path_of_a_program_that_the_shell_would_not_find(monkeypatch):
    monkeypatch.setenv("PATH", "")
    health = said("node-1").health.model_copy(update={"status": "failing", "reasons": ("no majority",)})
    text = " ".join(shown(sight(said("node-1", health=health), None, None)))
    assert f"{sysconfig.get_path('scripts')}/ringrift " in text
    assert "`ringrift" not in text


def test_a_job_that_is_queued_again_after_a_restart_is_no_alarm():
    loop = single_node()
    job = loop.start_selfplay()
    result = loop.submit(Join(node=loop.state.jobs.get(job).node, session=99, cores=2))
    assert [line.weight for line in describe_transitions(loop.state, result) if line.event == "job_lost"] == ["step"]


def test_plain_lines_report_progress_in_fifths():
    out, status = io.StringIO(), said("node-1")
    with BackgroundWriter() as writer:
        screen = PlainTextDisplay(writer, out, CLUSTER_RENDERER)
        for count in range(100):
            step = CandidateStage(number=0, share=count / 100, text=f"{count} new games")
            game = status.games[0].model_copy(update={"step": step, "games_per_h": 1000 + count})
            view = sight(*[status.model_copy(update={"games": (game,)})] * 3, aim="", has_started=True)
            screen.show_status(replace(view, uptime_s=30.0 * count))
    nodes, *progress = out.getvalue().splitlines()
    assert nodes.startswith("3 of 3 nodes responding")
    assert [line.split("; ")[1] for line in progress] == [f"{count} new games" for count in range(0, 100, 20)]


def test_json_lines_hold_the_cluster_when_it_has_changed():
    out = io.StringIO()
    everybody = sight(*(said(plan.name) for plan in PLANS))
    with BackgroundWriter() as writer:
        screen = ClusterJsonLinesDisplay(writer, out, lambda: 9.0)
        screen.show_message("begins")
        for found in (everybody, everybody, sight(None, None, None)):
            screen.show_status(found)
    found_lines = [json.loads(line) for line in out.getvalue().splitlines()]
    clusters = [it for it in found_lines if it["event"] == "cluster"]
    assert [it["missing"] for it in clusters] == [[], ["no node has responded yet"]]
    assert [node["installed"] for node in clusters[0]["nodes"]] == [{GAME: CHAMPION}] * 3
    assert clusters[1]["nodes"][0]["alive"] == "starts again"


def test_the_rate_of_a_node_is_the_one_that_the_cluster_has_measured():
    found = sight(said("node-1"), said("node-2", role="leader"), None)
    assert [found.games_per_h(node) for node in found.nodes] == [360.0] * 3
    alone = replace(found, nodes=found.nodes[:1])
    assert alone.games_per_h(alone.nodes[0]) == 1080.0
    nobody = sight(None, None, None)
    assert (nobody.games_per_h(nobody.nodes[0]), nobody.games_per_s) == (None, None)


def test_nothing_that_is_shown_steers_the_terminal():
    hostile = said("node-1", leader_id="\x1b[2J", role="\x1b]0;x\x07")
    text = "\n".join(shown(sight(hostile, None, None)))
    assert not {"\x1b", "\x07"} & set(text)


def test_the_games_of_the_cluster_replace_the_default_once_a_node_responds():
    default = ("square19_4p",)
    assert replace(sight(None, None, None), games=default).cluster_games == default
    assert replace(sight(said("node-1"), None, None), games=default).cluster_games == (GAME,)


def test_the_live_view_has_a_halt_the_compiler_and_the_latest_outcomes():
    cluster = single_node()
    cluster.do(HaltAll(by="admin", reason="repairs"))
    leader = said(
        "node-1",
        halt=cluster.state.halt,
        data_dir="/my data",
        term=3,
        recent=(ActivityLine(at=3.0, event="e", weight="outcome", text="a new net"),),
        jobs=(job_row(node="node-1"), job_row(node="node-1", kind="gauntlet", status="queued")),
    )
    lines = render_lines(CLUSTER_RENDERER.view(sight(leader, None, None, ready="Play it now", kernels="compiling")))
    assert lines[1] == "Play it now"
    assert lines[2].endswith("loop --resume --data-dir '/my data'`")
    assert "busy compiling" in lines
    assert [line for line in lines if "node-1: " in line] == [f"node-1: selfplay of {GAME}: starting"]
    assert "leader node-2, epoch 5, term 3" in lines
    assert lines[-1].endswith("a new net")


def test_plain_lines_name_missing_installs_only_while_they_delay_the_goal():
    def summarize(status, **options):
        return "\n".join(CLUSTER_RENDERER.summary(sight(status, None, None, **options)).values())

    with_champion = said("node-1")
    assert "not installed on node-2, node-3" in summarize(with_champion)
    assert "not installed" not in summarize(with_champion, aim="")
    assert "no champion yet" not in summarize(PLAIN)
    assert summarize(None, kernels="compiling").startswith("compiling\n0 of 3")


def test_an_unchanged_cluster_is_repeated_as_json_at_intervals(complete_output):
    out = io.StringIO()
    with BackgroundWriter() as writer:
        display = ClusterJsonLinesDisplay(writer, out, lambda: 9.0)
        for intervals in (10, 10.5, 11, 11.5):
            display.show_status(replace(sight(None, None, None), uptime_s=intervals * REPEAT_S))
    assert [json.loads(line)["uptime_s"] / REPEAT_S for line in out.getvalue().splitlines()] == [10, 11]


def test_paused_games_are_not_waited_for_unless_all_are_paused():
    def list_games(*games):
        return sight(PLAIN.model_copy(update={"games": games}), None, None).cluster_games

    paused = game_status("hex8_3p", paused=True)
    assert list_games(paused, game_status("hex8_4p")) == ("hex8_4p",)
    assert list_games(paused) == ("hex8_3p",)
    assert list_games() == (GAME,)


def test_a_small_cluster_is_starting_until_every_node_responds():
    view = sight(PLAIN, PLAIN, PLAIN)
    nodes = (view.nodes[0], replace(view.nodes[1], status=None))
    assert replace(view, nodes=nodes, uptime_s=10.0).is_starting
