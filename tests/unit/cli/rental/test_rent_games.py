"""What `rent --budget` trains: the bundled nets of all games, unless somebody has chosen games or trained a net."""

from pathlib import Path

import pytest

from managers.deciders.learning.starting_net import build_bundled_promotion
from managers.machine.node_folder import NodeFolder
from managers.state.commands import ChangeSettings
from p2p.backup.restore import build_new_cluster_state
from p2p.cli.rental.rent_games import predict_games_at_node
from p2p.node.settings_sync import LastStartSettings
from ringrift_core.config.settings_patch import effective_values, explicitly_set_values
from ringrift_core.game.config_key import CONFIG_KEYS
from tests.support.builders.cluster_state import add_net_command, digest
from tests.unit.cli.harness import write_file
from tests.unit.cli.rental import test_rent_preview

HEX = "hex8_2p"
SQUARE = "square8_3p"
ALL = sorted(map(str, CONFIG_KEYS))
NET = digest(1)

rent = test_rent_preview.rent
running = test_rent_preview.running
starts = test_rent_preview.starts


def read_games(rent, options="--budget 50", settings=()):
    forecast = test_rent_preview.read_forecast(rent, options, settings)
    return sorted(forecast.games), sorted(forecast.games_from_scratch)


def install_bundled_net(cluster):
    cluster.do(add_net_command(NET, game=HEX))
    cluster.do(build_bundled_promotion(cluster.learner(HEX), NET))


# ---- no node is running ----


@pytest.mark.parametrize("is_restored", [False, True])
@pytest.mark.parametrize(
    ("values", "history", "games", "from_scratch"),
    [
        ({}, lambda cluster: cluster.count_games(5, game=HEX), ALL, []),
        ({"training.steps": 7}, lambda cluster: cluster.do(add_net_command(NET, game=HEX)), ALL, []),
        ({"selfplay.bootstrap": "expert"}, install_bundled_net, ALL, []),
        ({"selfplay.bootstrap": "none"}, None, ALL, ALL),
        ({"games": (HEX,)}, None, [HEX], [HEX]),
        ({"games": (SQUARE,), "selfplay.bootstrap": "expert"}, None, [SQUARE], []),
        ({"paused_games": (HEX,)}, None, [], []),
        ({}, lambda cluster: cluster.configure({"games": (HEX, SQUARE)}), [HEX, SQUARE], [HEX, SQUARE]),
        ({}, lambda cluster: cluster.add_champion(NET, HEX), [HEX], []),
        ({}, lambda cluster: cluster.force_promote(NET, game=SQUARE), [HEX], [HEX]),
    ],
)
def test_a_cluster_keeps_what_somebody_has_chosen_or_trained(
    rent, stopped_cluster, is_restored, values, history, games, from_scratch
):
    stopped_cluster.configure(values)
    if history:
        history(stopped_cluster)
    if is_restored:
        stopped_cluster.state = build_new_cluster_state(stopped_cluster.state, "1" * 32, {})
    assert read_games(rent) == (games, from_scratch)


@pytest.mark.parametrize(
    ("options", "settings", "games", "from_scratch"),
    [
        ("--trial", {}, ALL, []),
        ("--budget 50", {"profile": "production"}, ALL, []),
        ("--budget 50", {"games": [SQUARE]}, [SQUARE], []),
        ("--budget 50", {"profile": "demo"}, ["square8_2p"], ["square8_2p"]),
        ("--budget 50", {"node.peers": ["127.0.0.1:1"]}, [HEX], []),
        ("", {}, [HEX], [HEX]),
    ],
)
def test_the_commands_own_settings_count_too(rent, options, settings, games, from_scratch):
    assert read_games(rent, options, settings) == (games, from_scratch)
    assert ("from scratch" in rent(f"{options} --dry-run", settings).stdout) is bool(from_scratch)


def test_a_restart_passes_the_same_values_except_for_those_that_an_admin_has_changed(rent, stopped_cluster, starts):
    rent("--budget 50")
    first_values = explicitly_set_values(starts[0].loaded.settings)
    assert starts[0].loaded.provenance["games"] == "profile improve"
    stopped_cluster.configure(first_values)
    stopped_cluster.add_champion(NET, HEX)
    rent("--budget 50")
    assert starts[1].loaded == starts[0].loaded

    stopped_cluster.configure({"games": (SQUARE,)})
    rent("--budget 50")
    assert explicitly_set_values(starts[2].loaded.settings).keys() == first_values.keys() - {"games"}


def test_a_value_of_the_last_start_is_not_predicted_to_apply_again(rent, stopped_cluster):
    stopped_cluster.configure({"games": (SQUARE,)})
    stopped_cluster.do(ChangeSettings(expected=1, values={"games": (HEX,)}, by="other", source="restart"))
    last_start = LastStartSettings(cluster_id=stopped_cluster.state.cluster_id, values={"games": (SQUARE,)})
    write_file(NodeFolder(Path("data")).started_settings, last_start.model_dump_json())
    assert read_games(rent, "--budget 50 --data-dir data", {"games": [SQUARE]})[0] == [HEX]


# ---- a node is running ----


def respond_as_cluster(node, values, **game):
    unused = {"default": None, "source": "", "allowed": "", "meaning": "", "types": [], "choices": []}
    settings = [{"key": key, "value": value, "is_set": True, **unused} for key, value in values.items()]
    config = {"revision": 4, "writable": True, "reason": "", "settings": settings, "local": {}, "ignored": []}
    node.responses["GET /config/cluster"] = config
    node.responses["GET /config"]["settings"] |= {"games": [HEX], **values}
    node.responses["GET /status"] = {"games": [{"game": HEX, **game}], "data_dir": "/data"}
    node.responses["POST /admin/config"] = {}


@pytest.mark.parametrize(
    ("settings", "games"), [({}, ALL), ({"profile": "improve"}, ALL), ({"games": [SQUARE]}, [SQUARE])]
)
def test_a_running_cluster_gets_its_games_before_its_budget(rent, running, settings, games):
    respond_as_cluster(running, {"training.trigger_threshold_samples": 5}, phase="bootstrap")
    assert read_games(rent, settings=settings) == (games, [])
    assert running.bodies == {}

    assert "running cluster: games" not in rent("--budget 50", settings).stderr
    assert list(running.bodies) == ["/admin/config", "/admin/budget"]
    body = running.bodies["/admin/config"]
    assert (sorted(body["set"].pop("games")), body["revision"]) == (games, 4)
    assert body["set"] == {"selfplay.bootstrap": "expert"}


@pytest.mark.parametrize(
    ("values", "game", "games", "from_scratch"),
    [
        ({"games": [HEX]}, {"phase": "bootstrap"}, [HEX], [HEX]),
        ({}, {"phase": "learning", "current": NET, "nets": 1}, [HEX], []),
        ({}, {"phase": "learning", "current": NET, "nets": 1, "champion": {"kind": "bundled"}}, ALL, []),
        ({}, {"phase": "learning", "current": NET, "nets": 2, "champion": {"kind": "bundled"}}, [HEX], []),
    ],
)
def test_a_running_cluster_keeps_what_somebody_has_chosen_or_trained(rent, running, values, game, games, from_scratch):
    respond_as_cluster(running, values, **game)
    assert read_games(rent) == (games, from_scratch)
    rent("--budget 50")
    assert ("/admin/config" in running.bodies) is (games == ALL)


def test_a_trial_trains_the_games_of_the_rental_that_will_follow(rent, running, clock):
    respond_as_cluster(running, {})
    rent("--trial", code=2)  # the fake node does not begin the trial
    assert list(running.bodies) == ["/admin/config", "/admin/budget"]


def test_the_first_plan_of_a_running_node_follows_its_settings():
    values = effective_values({"selfplay.sims": 24}) | {"node.node_id": "a"}
    plan = predict_games_at_node(values, {"games": []}).first_plan
    assert [line for line in plan if "(set in" in line] == ["simulations: 24 (set in selfplay.sims)"]
