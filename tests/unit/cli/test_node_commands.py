"""`ringrift-p2p` and `ringrift daemons`: what they ask a node, what they print of recorded answers."""

import json
import sys
from pathlib import Path

import pytest
from pydantic import BaseModel
from typer.testing import CliRunner

from managers.cluster.hardware_reports import GpuReport, NodeVersions
from managers.report.learning.records import ModelRow
from managers.report.node_status import StatusInputs, build_node_status
from managers.report.status_lists import SlowdownCause
from managers.report.status_records import DaemonRow, JobStatusRow, NodeRow, encode_status
from p2p.api.schemas.cluster_settings import ConfigResponse
from p2p.api.schemas.responses import DaemonResponse, DaemonsResponse, JobsResponse, ModelsResponse, NodesResponse
from p2p.cli.console import watch_status
from p2p.cli.main import app as ringrift
from p2p.cli.node import app
from p2p.cli.node import main as node_main
from p2p.cli.shared_options import parse_peers_option
from p2p.cli.views.settings import format_settings
from p2p.membership.addresses.advertised import exclude_own_addresses, own_address_aliases
from p2p.membership.voters.records import VoterRow, VotersResponse
from p2p.transport.client.errors import NodeUnreachable
from ringrift_core.config.environment import ConfigError
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.errors import RingriftError
from tests.support.builders.cluster_state import GAME, single_node
from tests.support.nodes.recorded_node import RecordedNode

SETTINGS = Settings(node=NodeSettings(node_id="here"))
STATUS = encode_status(build_node_status(StatusInputs(single_node().state, SETTINGS, 1.0, (GAME,))))
JOB = {
    "id": "training-2", "kind": "training", "game": GAME, "status": "queued", "why": "waits for 20 games", "node": None,
    "queued_at": 1_000_030_000.4283845, "started_at": None, "attempts": 1, "attempts_max": 3, "losses": 0, "fence": 82,
    "progress": "", "reason": "", "cpu_s": 55.14999999999999, "rss_bytes": None, "priority": 1, "cores": 1,
    "spec": {"steps": 5000, "gate": {"asked": False}}, "outcome": {"rows": [{"share": 1 / 3}]}, "history": [],
}  # fmt: skip
GIB = 1 << 30


def encoded(record: BaseModel) -> bytes:
    return record.model_dump_json().encode()


JOBS = encoded(
    JobsResponse(
        jobs=(
            JobStatusRow(
                id="selfplay-1", kind="selfplay", game=GAME, status="running", node="here", queued_at=1, started_at=2,
                attempts=1, progress="", reason="", cpu_s=None, rss_bytes=None,
            ),
        ),
        total=3,
    )
)  # fmt: skip
NODES = encoded(
    NodesResponse(
        nodes=(
            NodeRow(
                node_id="here", self=True, session=1, cores=8, gpus=2, memory_bytes=64 * GIB, alive=True,
                draining=False, joined_at=1, public_key="",
                versions=NodeVersions(ringrift="0.1.0", protocol=0, rules="ab" * 32, python="3.11"),
                gpu_devices=(
                    GpuReport(
                        index=0, name="H100", uuid="a", busy_percent=37.4, memory_bytes=80 * GIB,
                        memory_free_bytes=20 * GIB, trouble="", jobs=("selfplay-1",),
                    ),
                    GpuReport(
                        index=1, name="MIG 1g", uuid="b", busy_percent=None, memory_bytes=None, memory_free_bytes=None,
                        trouble="",
                    ),
                ),
                games_per_h=412.4, expected_per_h=800, causes=(SlowdownCause(kind="heat", text="GPU 0 is 91 °C hot"),),
            ),
        )
    )
)  # fmt: skip
VOTERS = encoded(
    VotersResponse(
        node_id="a", cluster_id="0" * 32, leader_id="a", term=4, epoch=9, seq=12, version=30, trouble="",
        waits_for="for b: no node can take its place",
        voters=(
            VoterRow(
                node="a", place="leader", connected=True, missing_s=None, epoch=9, seq=12, version=30, trouble=""
            ),
            VoterRow(
                node="b", place="voter", connected=False, missing_s=41, epoch=None, seq=None, version=None,
                trouble="it is down",
            ),
        ),
    )
)  # fmt: skip
MODELS = encoded(
    ModelsResponse(
        models=(
            ModelRow(
                game=GAME, version=4, sha256="ab" * 32, status="promoted", role="champion", elo=1432.4, elo_margin=20,
                at=1e9, size_bytes=1 << 20, arch="nano", parent=None, path=None, reason="",
            ),
        )
    )
)  # fmt: skip
DAEMON = DaemonRow(state="running", critical=True, stalled=False, restarts=2, last_error="")
CONFIG = {
    "settings": {"seed": 7, "training": {"steps": 1500, "size": "nano"}, "later": {"new": None}},
    "provenance": {
        "seed": "command line",
        "training.steps": "node.yaml:3",
        "training.size": "default",
        "later.new": "x",
    },
}


def event(number: int, kind: str = "TRAINING_COMPLETED", **payload: object) -> dict[str, object]:
    return {
        "seq": number, "type": kind, "timestamp": 1e9 + number, "source": "here", "event_id": "", "payload": payload
    }  # fmt: skip


def run(node: RecordedNode, *arguments: str) -> str:
    done = CliRunner().invoke(app, [*arguments, "--url", node.url])
    assert (done.exception, done.exit_code) == (None, 0), done.exception
    return done.output


def test_options_of_the_list_of_voters_stand_behind_what_they_are_for():
    done = CliRunner().invoke(app, ["voters", "--json", "recover"])
    assert (done.exit_code, "put options after recover" in done.output) == (2, True)


@pytest.mark.parametrize(
    ("command", "path", "answer", "words"),
    [
        (["status"], "/status", STATUS, ["RingRift", "here", GAME]),
        (["jobs"], "/jobs", JOBS, ["selfplay-1", "running", "and 2 more"]),
        (
            ["jobs", "training-2"],
            "/jobs/training-2",
            JOB,
            ["queued: waits for 20 games", "2001-09-09", " 55 s\n", "steps  5,000", "asked  no", "share 0.3333\n"],
        ),
        (["nodes"], "/nodes", NODES, ["here (this one)", "up", "8", "0.1.0", "use and jobs are not available"]),
        (["nodes"], "/nodes", NODES, ["H100", "37 %", "60.0 of 80.0 GiB", "selfplay-1", "MIG 1g", "unknown"]),
        (["nodes"], "/nodes", NODES, ["expected", "412", "800", "GPU 0 is 91 °C hot"]),
        (
            ["voters"],
            "/cluster/voters",
            VOTERS,
            ["leader a, term 4, epoch 9", "no node can take", "it is down", "41 s"],
        ),
        (["voters", "list"], "/cluster/voters", VOTERS, ["as seen by a"]),
        (["models"], "/models", MODELS, ["ababababab", "champion", "1432", "2001-09-09"]),
        (["config"], "/config", CONFIG, ["seed: 7 (command line)", "later.new: null (x): unknown to this version"]),
        (
            ["config", "training"],
            "/config",
            CONFIG,
            ["training.steps: 1500 (node.yaml:3): steps per later training run"],
        ),
        (
            ["events"],
            "/events",
            {"events": [event(1, loss=0.5)], "next": "1", "gap": False},
            ["1 ", 'TRAINING_COMPLETED here {"loss": 0.5}'],
        ),
    ],
)
def test_a_question_is_one_request_and_a_picture(command: list[str], path: str, answer: object, words: list[str]):
    with RecordedNode({f"GET {path}": answer}) as node:
        shown = run(node, *command)
        expected = {"GET /status", "GET /summary"} if command == ["status"] else {f"GET {path}"}
        assert {f"{asked.method} {asked.path}" for asked in node.requests} - {"GET /usage"} == expected
        assert [word for word in words if word not in shown] == [], shown
        if command not in (["events"], ["config", "training"]):
            given = answer if isinstance(answer, bytes) else json.dumps(answer).encode()
            assert run(node, *command, "--json") == given.decode() + "\n"


@pytest.mark.parametrize("flags", [[], ["--json"]])
def test_the_node_filters_the_nets_before_it_limits_them(flags: list[str]):
    with RecordedNode({"GET /models": MODELS}) as node:
        run(node, "models", "--game", "hex8_2p", "--search", "low rate", *flags)
        assert node.requests[-1].query == {"game": "hex8_2p", "search": "low rate"}


def test_a_status_says_what_the_node_is_in_its_cluster():
    place = {"role": "follower", "leader_id": "gpu-1", "term": 3, "epoch": 7, "alive_peer_count": 2}
    with RecordedNode({"GET /status": {**json.loads(STATUS), **place}}) as node:
        assert "role follower, leader gpu-1, term 3, epoch 7, other nodes online: 2" in run(node, "status")


def test_what_only_newer_nodes_say_is_left_out():
    known = json.loads(JOBS)
    newer = {**known, "jobs": [{**row, "mood": "fine"} for row in known["jobs"]], "weather": "rain"}
    with RecordedNode({"GET /jobs": newer}) as node:
        assert "selfplay-1" in run(node, "jobs")


@pytest.mark.parametrize(
    ("command", "answer"),
    [
        (["status"], {"form": "ringrift.status/9"}),
        (["jobs"], {"jobs": [{"name": "no id"}], "total": 1}),
        (["jobs"], {}),
        (["nodes"], {"nodes": {}}),
        (["config"], {"settings": []}),
        (["events"], {"events": []}),
    ],
)
def test_a_node_of_another_version_is_said_to_be_one(command: list[str], answer: object):
    with RecordedNode({f"GET /{command[0]}": answer}) as node:
        done = CliRunner().invoke(app, [*command, "--url", node.url])
        assert isinstance(done.exception, RingriftError)
        assert "is running a different version" in str(done.exception)


def test_what_a_node_says_does_not_steer_the_terminal():
    steering = JOBS.replace(b'"selfplay-1"', b'"\\u001b[31mred"')
    with RecordedNode({"GET /jobs": steering, "GET /jobs/x": JOB | {"id": "\x1b[31mred"}}) as node:
        for command in (["jobs"], ["jobs", "x"]):
            shown = run(node, *command)
            assert "?[31mred" in shown
            assert "\x1b" not in shown


@pytest.mark.parametrize("arguments", [["jobs", ""], ["jobs", ".."], ["jobs", "a/b?c"], ["config", "seed", "--json"]])
def test_what_no_node_can_answer_is_not_asked(arguments: list[str]):
    with RecordedNode() as node:
        assert CliRunner().invoke(app, [*arguments, "--url", node.url]).exit_code == 2
        assert node.requests == []


def test_what_is_no_node_is_not_printed_as_an_answer():
    with RecordedNode({"GET /status": b"<html>"}) as node:
        done = CliRunner().invoke(app, ["status", "--json", "--url", node.url])
        assert isinstance(done.exception, NodeUnreachable)
        assert done.stdout == ""


def test_a_setting_that_there_is_not_is_named_with_the_nearest():
    with pytest.raises(ConfigError, match=r"did you mean training\.steps"):
        format_settings(ConfigResponse.model_validate(CONFIG), "training.step")


def test_events_are_asked_page_by_page_from_where_the_last_one_ended():
    pages = [
        {"events": [event(3), event(4)], "next": "4", "gap": True},
        {"events": [event(5)], "next": "5", "gap": False},
        {"events": [], "next": "5", "gap": False},
    ]
    with RecordedNode({"GET /events": pages}) as node:
        done = CliRunner().invoke(
            app, ["events", "--since", "2", "--type", "A", "--type", "B", "--json", "--url", node.url]
        )
        assert [json.loads(line)["seq"] for line in done.stdout.splitlines()] == [3, 4, 5]
        assert "some events after 2 are missing" in done.stderr
        assert [asked.query["since"] for asked in node.requests] == ["2", "4", "5"]
        assert {asked.query["types"] for asked in node.requests} == {"A,B"}


def test_daemons_are_shown_and_told():
    restarted = DaemonResponse(name="STATUS_BOARD", **{**dict(DAEMON), "state": "starting"})
    answers = {
        "GET /admin/daemons": encoded(DaemonsResponse(daemons={"STATUS_BOARD": DAEMON})),
        "POST /admin/daemons/STATUS_BOARD/restart": encoded(restarted),
    }
    with RecordedNode(answers) as node:
        shown = CliRunner().invoke(ringrift, ["daemons", "--status", "--url", node.url])
        assert "STATUS_BOARD  running  yes" in shown.output
        told = CliRunner().invoke(ringrift, ["daemons", "STATUS_BOARD", "restart", "--url", node.url])
        assert told.output == "STATUS_BOARD: starting\n"
        assert node.of("POST /admin/daemons/STATUS_BOARD/restart") == node.requests[-1:]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["STATUS_BOARD"], "specify a daemon and an action"),
        (["STATUS_BOARD", "kill"], "use start, stop or restart"),
        (["../halt", "stop"], "unknown daemon"),
        (["STATUS_BOARD", "stop", "--status"], "omit the name"),
    ],
)
def test_what_no_daemon_can_do_is_refused_before_anybody_is_asked(arguments: list[str], message: str):
    done = CliRunner().invoke(ringrift, ["daemons", *arguments, "--url", "http://127.0.0.1:1"])
    assert done.exit_code == 2
    assert message in " ".join(done.output.replace("│", " ").split())


def test_a_net_is_told_to_grow():
    queued = {"POST /admin/train": (202, {"job": "training-7"})}
    games = [{"game": "square8_2p"}, {"game": "hex8_2p"}]
    with RecordedNode(queued | {"GET /status": (200, {"games": games[:1]})}) as node:
        assert "the net of square8_2p" in run(node, "models", "--grow", "micro")
    with RecordedNode(queued | {"GET /status": (200, {"games": games})}) as node:
        assert run(node, "models", "--game", "hex8_3p", "--grow", "micro") == (
            "training-7 will train the net of hex8_3p as a micro net\n"
        )
        assert node.requests[-1].body == {"board_type": "hex8", "num_players": 3, "size": "micro"}
        done = CliRunner().invoke(app, ["models", "--grow", "micro", "--url", node.url])
        assert (done.exit_code, "--grow requires --game" in done.output) == (2, True)


@pytest.mark.parametrize("command", ["status", "jobs", "nodes", "models", "config", "events"])
def test_where_no_node_answers_the_exit_code_is_3(
    command: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
):
    monkeypatch.setattr(sys, "argv", ["ringrift-p2p", command, "--url", "http://127.0.0.1:1"])
    with pytest.raises(SystemExit) as ended:
        node_main()
    assert ended.value.code == 3
    assert capsys.readouterr().err.startswith("error: no node is responding at http://127.0.0.1:1 (Connection refused)")


def test_options_of_the_node_before_a_command_are_refused():
    done = CliRunner().invoke(app, ["--node-id", "here", "status"])
    assert done.exit_code == 2
    assert "--node-id has no effect before a command" in " ".join(done.output.replace("│", " ").split())


def test_peers_are_a_list_and_the_node_itself_is_no_stranger():
    assert parse_peers_option("gpu-1:8770, gpu-2:8770,,gpu-1:8770") == ("gpu-1:8770", "gpu-2:8770")
    own = own_address_aliases(SETTINGS.node)
    port = SETTINGS.node.port
    assert exclude_own_addresses((f"localhost:{port}", f"here:{port}", "gpu-2:8770"), own) == ["gpu-2:8770"]


def test_doctor_ends_with_1_when_a_check_fails(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    from p2p.doctor.facts import DataFolderFacts, LibraryFacts

    learner = LibraryFacts(python=(3, 14, 0), ringrift="x", torch="2.6.0", numba="0.62", kernels_kept=True)
    monkeypatch.setattr("p2p.doctor.machine_probe.probe_libraries", lambda: learner)
    monkeypatch.setattr(
        "p2p.doctor.machine_probe.probe_folder", lambda _folder, held: DataFolderFacts(used=False, held=held)
    )
    arguments = ["doctor", "--data-dir", str(tmp_path), "--peers", "127.0.0.1:1", "--json"]
    done = CliRunner().invoke(app, arguments)
    report = json.loads(done.stdout)
    assert (done.exit_code, report["ok"], report["form"]) == (1, False, "ringrift.doctor/1")
    assert "peer 127.0.0.1:1" in [it["check"] for it in report["findings"] if it["level"] == "fail"]
    wrong = CliRunner().invoke(app, [*arguments[:3], "--set", "gamse=1"])
    assert "fail settings" in wrong.stdout
    assert "gamse" in wrong.stdout


def test_watching_into_a_pipe_prints_each_status_as_it_comes(monkeypatch, capsys):
    printed = []

    def answer(*_: object) -> bytes:
        printed.append(capsys.readouterr().out.strip())
        if len(printed) == 3:
            raise KeyboardInterrupt
        return str(len(printed)).encode()

    monkeypatch.setattr("p2p.cli.console.call_node", answer)
    watch_status(None, bytes.decode, 0.0, as_json=False)
    assert printed == ["", "1", "2"]


def test_status_is_shown_even_if_the_summary_fails():
    failure = (500, {"error": {"code": "internal", "message": "the disk hangs"}})
    with RecordedNode({"GET /status": STATUS, "GET /summary": failure}) as node:
        assert GAME in run(node, "status")
