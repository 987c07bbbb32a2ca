"""`ringrift-p2p config` against a node that runs in this process."""

import asyncio
import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from managers.pipeline import REQUESTED_PROMOTIONS
from managers.state.commands import ChangeSettings
from p2p.cli.node import main
from p2p.node.orchestrator import run_node_without_http
from p2p.node.running import run_embedded_node
from p2p.transport.client.unix_socket import fetch_blocking
from ringrift_core.config.loading import load_settings
from ringrift_core.config.settings_patch import effective_values
from ringrift_core.errors import RingriftError
from tests.support.system.cli_runner import run_cli
from tests.unit.cli.harness import write_file


class Session:
    def __init__(self, folder):
        self.folder = folder

    def load(self, **flags):
        node = {"node.data_dir": str(self.folder), "node.node_id": "a", "node.disable_local_tasks": True}
        return load_settings(overrides={**node, **flags}, environment={}).settings

    def run(self, scenario, *commands, **flags):
        async def run():
            async with run_embedded_node(self.load(**flags)) as pipeline:
                for command in commands:
                    assert (await pipeline.node.write(command)).accepted
                await asyncio.to_thread(scenario, pipeline.node)

        asyncio.run(run())

    def __call__(self, *words, code=0):
        result = run_cli("config", *words, "--data-dir", self.folder, command=main)
        assert result.returncode == code, (words, result)
        return result.stderr + result.stdout


@pytest.fixture
def config(tmp_path):
    return Session(tmp_path)


def test_set_show_undo_and_history(config):
    def scenario(node):
        assert "dry run" in config("set", "seed", "9", "--dry-run")
        changed = config("set", "seed=5", "training.steps=900", "--reason", "a trial")
        assert changed == "seed: 1 -> 5\ntraining.steps: 800 -> 900\nsaved as revision 2\n"
        assert config("seed").startswith("seed: 5 (cluster revision 2: set by admin at a)")
        assert "default auto; this node was started with 800" in config("diff")
        assert not json.loads(config("--json", "set", "seed=5"))["changed"]
        assert "seed: 5 -> 1 (default)" in config("unset", "seed")
        assert "a later one has changed seed" in config("undo", 2, code=2)
        config("undo")
        config("undo", 2)
        assert (node.settings.seed, node.settings.training.steps) == (1, 800)
        assert "set by admin at a: a trial\n  seed: 1 -> 5\n" in config("history")
        events = json.loads(fetch_blocking(config.folder, "GET", "/events?types=SETTINGS_CHANGED"))["events"]
        assert [event["payload"]["revision"] for event in events] == [2, 3, 4, 5]

    config.run(scenario, profile="demo")


def test_repeated_undo_goes_further_back(config):
    def scenario(node):
        def undo(*number):
            config("undo", *number)
            return node.settings.seed

        for seed in (4, 5, 6, 5):  # the first changes only who has set the value
            config("set", f"seed={seed}")
        assert [undo(), undo()] == [6, 5]
        assert undo(node.state.settings.revision) == 6
        assert [undo(), undo(), undo()] == [5, 4, 4]
        assert "no change left" in config("undo", code=2)

    config.run(scenario, seed=4)


def test_events_list_each_change_of_a_long_revision(config):
    values = effective_values({})

    def scenario(_node):
        events = json.loads(fetch_blocking(config.folder, "GET", "/events?types=SETTINGS_CHANGED"))["events"]
        listed = ", ".join(event["payload"]["changes"] for event in events)
        assert [key for key in values if f"{key} = " not in listed] == []

    config.run(scenario, ChangeSettings(expected=1, values=values, by="a", source="restart"))


def test_rent_applies_or_names_all_of_a_file_and_keeps_the_rest(config, tmp_path, monkeypatch):
    monkeypatch.setenv("VAST_API_KEY", "account-key-0123456789")
    nowhere = dict.fromkeys(("rental.vast_url", "rental.runpod_url", "rental.source"), "http://127.0.0.1:1")
    monkeypatch.setenv("RINGRIFT_P2P_URL", "http://127.0.0.1:1")  # the folder in the file takes precedence
    file = tmp_path / "plan.yaml"

    def rent(values):
        file.write_text(json.dumps({"node.data_dir": str(config.folder), **nowhere, **values}))
        result = run_cli("rent", file, "--json", command=main)
        assert result.returncode == 0, result
        return json.loads(result.stdout)["plan"], result.stderr

    def scenario(_node):
        assert "not applied" not in rent({"rental.max_nodes": 2, "seed": 1})[1]
        plan, notes = rent({"rental.budget_dollars": 9, "rental.lost_minutes": 5, "seed": 3, "auto_scaling": {}})
        assert (plan["max_nodes"], plan["budget_dollars"]) == (2, 9)
        for note in (
            "node: rental.lost_minutes;",
            "cluster: seed;",
            "after 30 minutes",
            "max_nodes = 2",
            "ignored: auto_scaling",
        ):
            assert note in notes

    monkeypatch.setattr("p2p.cli.rental.rent.run_machine_renter_node", lambda *_, **__: 1)
    config.run(scenario, **nowhere)


def test_promote_names_the_settings_that_a_running_node_does_not_use(config, tmp_path, monkeypatch):
    monkeypatch.setattr("p2p.cli.promotion.command.run_interruptible", asyncio.run)  # threads cannot handle signals
    file = tmp_path / "gate.yaml"
    file.write_text("promotion: {heuristic_win_rate: 0.99, auto_promote: true}")

    def scenario(_node):
        result = run_cli("promote", "--rollback", "--config", file, "--data-dir", config.folder)
        assert "not applied to the running cluster: promotion.heuristic_win_rate;" in result.stderr

    config.run(scenario)


REFUSED = {
    "set seed=5 training.steps=-1": "training.steps is -1; use",
    "set training.stpes=5": "did you mean training.steps?",
    "unset training.stpes": "did you mean training.steps?",
    "set node.cores=2": "restart that node with --set node.cores=VALUE",
    "set training=2": "is a section",
    "set seed=": "has no value",
    "set seed=0x10": "seed",
    "set seed=1 seed=2": "given twice",
    "set games=[[a]]": "invalid value",
    "set training.learning_rate=.nan": "training.learning_rate",
    "set selfplay.previous_share=0.6 selfplay.heuristic_share=0.6": "selfplay",
    "set seed=5 --if-revision 7": "at revision 1, not 7",
    "seed undo": "put the command first",
    "undo": "initial settings",
    "undo 9": "not in the history",
    "add-game hex9_2p": "hex9_2p",
    "pause-game hex8_3p": "does not train hex8_3p",
    "remove-game hex8_2p": "only game",
}


def test_a_refused_change_names_the_cause_and_secrets_stay_out_of_the_state(config):
    secret = {"notify.url": "http://127.0.0.1:9/secret"}

    def scenario(node):
        for line, cause in REFUSED.items():
            assert cause in config(*line.split(), code=2), line
        with pytest.raises(RingriftError, match="per-node"):
            fetch_blocking(config.folder, "POST", "/admin/config", {"set": secret})
        assert (node.state.settings.revision, node.state.settings.values) == (1, {})

    config.run(scenario, **secret)


def test_apply_sets_a_file_with_its_profile(config, tmp_path):
    file = tmp_path / "settings.yaml"
    file.write_bytes(b"\xef\xbb\xbfprofile: demo\r\ntraining: {steps: '50'}\r\nnode: {cores: 3}\r\n")

    def scenario(node):
        assert "training.steps: auto -> 50" in config("diff", file)
        assert node.state.settings.revision == 1
        assert "node.cores" in config("apply", file)
        assert (node.settings.games, node.settings.training.steps, node.settings.seed) == (("square8_2p",), 50, 4)
        assert "no differences" in config("diff", file)
        assert "seed: 4 -> 1 (default)" in config("apply", file, "--prune")
        file.write_text("")
        assert "no cluster-wide settings" in config("apply", file, "--prune", code=2)

    config.run(scenario, seed=4)


def test_games_are_added_concurrently_paused_resumed_and_removed(config):
    def add(game):
        return fetch_blocking(config.folder, "POST", "/admin/config/games", {"action": "add", "game": game})

    def scenario(node):
        with ThreadPoolExecutor() as pool:
            list(pool.map(add, ["hex8_3p", "hex8_4p", "hex8_3p"]))
        config("pause-game", "hex8_3p")
        config("pause-game", "hex8_4p")
        assert node.settings.active_games == ("hex8_2p",)
        config("resume-game", "hex8_3p")
        config("remove-game", "hex8_4p")
        assert (node.settings.games, node.settings.paused_games) == (("hex8_2p", "hex8_3p"), ())

    config.run(scenario)


def test_a_setting_of_another_release_blocks_nothing_and_can_be_unset(config):
    def scenario(node):
        config("set", "seed=5")
        assert node.state.settings.values == {"future.key": 1, "seed": 5}
        config("unset", "future.key")
        assert node.state.settings.values == {"seed": 5}

    config.run(scenario, ChangeSettings(expected=1, values={"future.key": 1}, by="admin", source="set"))


def test_a_restart_applies_its_flags_before_any_service_runs_and_a_one_off_command_stores_none(config):
    async def start(seed, **options):
        async with run_node_without_http(config.load(seed=seed), **options) as node:
            return node.local.settings.seed, node.local.state.settings.values["seed"]

    assert asyncio.run(start(2)) == (2, 2)
    assert asyncio.run(start(3, duty=REQUESTED_PROMOTIONS)) == (3, 2)
    assert asyncio.run(start(3)) == (3, 3)


SAVED = {"changed": True, "revision": 4, "dry_run": False, "changes": []}


@pytest.mark.parametrize(
    ("line", "route", "fields"),
    [
        ("set seed 9", "", {"set": {"seed": "9"}, "dry_run": False}),
        ("set seed=9 games=all --if-revision 3", "", {"set": {"seed": "9", "games": "all"}, "revision": 3}),
        ("unset seed", "", {"unset": ["seed"]}),
        ("apply new.yaml --reason test", "", {"set": {"seed": 9}, "reason": "test", "dry_run": False, "prune": False}),
        ("diff new.yaml --prune", "", {"reason": "from new.yaml", "dry_run": True, "prune": True}),
        ("undo 2", "/undo", {"undo": 2}),
        ("pause-game hex8_3p", "/games", {"action": "pause", "game": "hex8_3p"}),
    ],
)
def test_a_change_is_one_request(cli, node, line, route, fields):
    write_file(Path("new.yaml"), "{seed: 9, node.cores: 1}")
    node.responses[f"POST /admin/config{route}"] = SAVED
    result = cli(f"config {line}")
    assert result.stdout == "saved as revision 4\n"
    assert ("skipping per-node settings" in result.stderr) is ("new.yaml" in line)
    assert fields.items() <= node.bodies[f"/admin/config{route}"].items()


def test_an_unclear_or_per_node_change_is_not_sent(cli, node):
    for line in (
        "set seed",
        "set =9",
        "set a b c",
        "set seed=1 seed=2",
        "set notify.url=x",
        "seed undo",
        "diff --prune",
    ):
        cli(f"config {line}", 2)
    assert node.requests == []


def test_a_converted_file_is_written_beside_the_original_by_default(cli):
    write_file(Path("old/loop.yaml"), "seed: 9\nauto_scaling: {}\n")
    assert "wrote old/loop.converted.yaml" in cli("config convert old/loop.yaml").stdout
    cli("config convert old/loop.yaml -o new.yaml")
    assert "seed: 9" in Path("new.yaml").read_text()
