"""Programs written from docs/reference/python.md. Each function is one program, with its own imports."""

import os
from datetime import UTC, datetime
from functools import reduce
from pathlib import Path

from tests.contract.scenario.history import write_net
from tests.contract.scenario.research import research

VARIABLES = {
    "RINGRIFT_NODE_ID": ("gpu-1", "node.node_id"),
    "RINGRIFT_P2P_PORT": ("8771", "node.port"),
    "RINGRIFT_IS_COORDINATOR": ("true", "node.coordinator"),
    "RINGRIFT_SWIM_ENABLED": ("no", "node.swim_enabled"),
    "RINGRIFT_DISABLE_LOCAL_TASKS": ("1", "node.disable_local_tasks"),
    "RINGRIFT_AUTO_PROMOTE": ("0", "promotion.auto_promote"),
    "RINGRIFT_SKIP_GAUNTLET": ("yes", "promotion.skip_gauntlet"),
    "RINGRIFT_DISTRIBUTION_TIMEOUT": ("301", "promotion.distribution_timeout_seconds"),
    "RINGRIFT_PROMOTION_RANDOM_WIN_RATE": ("0.9", "promotion.random_win_rate"),
    "RINGRIFT_GAUNTLET_GAMES": ("60", "evaluation.games"),
}


def run(user):
    user.follow(settings, events, programs)
    user.follow(research)


def settings(user):
    from ringrift_core.config.loading import load_settings
    from ringrift_core.config.settings_catalog import all_settings

    for profile, keys in (
        ("local", all_settings()),
        ("production", ("safety.min_memory_gb", "training.trigger_threshold_games")),
        ("demo", ("games",)),
    ):
        loaded = load_settings(profile=profile).settings
        user.observe(f"profile {profile}", None, {key: read_setting(loaded, key) for key in keys})
    for program in (override_a_file, read_variables, load_an_invalid_value):
        user.call(program, values=".")


def events(user):
    """The declared payload of every event; a short scenario can trigger only a few of them."""
    from managers.events.catalog import EVENTS

    for kind, model in EVENTS.items():
        types = {
            name: "|".join(sorted(choice.get("type", "string") for choice in field.get("anyOf", [field])))
            for name, field in model.model_json_schema()["properties"].items()
        }
        user.observe(kind.name, None, {"fields": types})


def programs(user):
    write_net(user, 1)
    for program in (play_a_game, play_an_illegal_ply, search_a_position, compute_statistics, manage_nets):
        user.call(program, values=".")
    user.call(run_a_node, values="members should_rollback last_evaluation get_daemon_status", types=False)


def read_setting(settings, key):
    """The attribute as a program sees it, which is not always what the settings serialize to."""
    value = reduce(getattr, key.split("."), settings)
    if isinstance(value, tuple):
        return [str(item) for item in value]
    return value if value is None or isinstance(value, int | float) else str(value)


def override_a_file():
    from ringrift_core.config.loading import load_settings, parse_override

    Path("loop.yaml").write_text("games: [square8_2p]\ntraining: {steps: 7, batch_size: 32}\n")
    loaded = load_settings(Path("loop.yaml"), profile="demo", overrides=dict([parse_override("training.steps=800")]))
    return [read_setting(loaded.settings, key) for key in ("games", "training.steps", "training.batch_size")]


def read_variables():
    from ringrift_core.config.loading import load_settings

    os.environ.update({name: text for name, (text, _) in VARIABLES.items()})
    return {name: read_setting(load_settings().settings, key) for name, (_, key) in VARIABLES.items()}


def load_an_invalid_value():
    from ringrift_core.config.loading import load_settings

    load_settings(overrides={"promotion.random_win_rate": 1.5})


def play_a_game():
    from ringrift_core.game import Game

    game = Game.start("square8_3p")
    while not game.over:
        game.decide(int(game.legal_decisions()[0]))
    return game.outcome, game.turn, Game.from_json(game.to_json("name")).hash(), Game.RULES_DIGEST


def play_an_illegal_ply():
    from ringrift_core.game import Game

    Game.start("hex8_2p").play("P 9,9 1")


def search_a_position():
    import numpy as np

    from ringrift_core.game import GameBatch
    from ringrift_core.players.heuristic_scoring import HeuristicEvaluator
    from ringrift_core.search.gumbel import GumbelSearch
    from ringrift_core.search.settings import GumbelSettings

    batch, slots = GameBatch.start("hex8_2p", 1), np.zeros(1, np.int64)
    search = GumbelSearch(batch.board, 2, 1, GumbelSettings())
    search.begin(slots, batch.states, budgets=np.array([64]), seeds=np.array([12345]), noise=False)
    roots = search.run(HeuristicEvaluator(), slots)
    return int(roots.best[0]), roots.values.shape, [(part.shape, str(part.dtype)) for part in batch.observe()]


def compute_statistics():
    from ringrift_core.evaluation.confidence_intervals import clopper_pearson
    from ringrift_core.evaluation.elo_conversion import win_rate_to_elo
    from ringrift_core.evaluation.gate.sprt import Sprt

    numbers = Sprt(0.5, 0.55, 0.05).llr([10, 20, 30]), win_rate_to_elo(0.6, 2), *clopper_pearson(7, 10)
    return [round(float(number), 4) for number in numbers]


def manage_nets():
    from ringrift_core.registry import ModelRegistry

    now, registry = datetime.now(UTC), ModelRegistry("models")
    net = registry.register(Path("node/models/net1.pth"), now, metrics={"elo": 1850.0})
    registry.install(net.key, net.version, now, "passed its gate")
    return net.version, registry.production(net.key).sha256, registry.metrics(net.key, 1)[0].values, registry.check()


async def run_a_node():
    """Calls names of `p2p.client` on the thread of a node that the program runs."""
    from p2p import client
    from p2p.node.running import run_embedded_node
    from ringrift_core.config.loading import load_settings
    from ringrift_core.errors import RingriftError

    calls = {
        "should_rollback": lambda: client.RollbackManager().should_rollback("hex8_2p")[0],
        "last_evaluation": lambda: client.PromotionController().last_evaluation,
        "get_daemon_status": lambda: bool(client.get_daemon_manager().get_daemon_status(client.DaemonType.JOB_REAPER)),
    }
    overrides = {"node.data_dir": "inner", "node.node_id": "inner", "node.disable_local_tasks": True}
    async with run_embedded_node(load_settings(overrides=overrides).settings) as node:
        results = {"members": list(node.consensus.state.members)}
        for name, call in calls.items():
            try:
                results[name] = call()
            except RingriftError as error:
                results[name] = f"raises {type(error).__name__}"
        return results
