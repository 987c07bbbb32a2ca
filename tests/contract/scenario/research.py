"""Programs written from docs/guide/python.md, for the parts `library` and `stored`. Releases before 0.4.0 lack them."""

from hashlib import sha256
from operator import attrgetter
from pathlib import Path

GAME = "hex8_2p"
CLUSTER = "ringrift.Cluster('$url')"


def research(user):
    """Calls that need no node and no stored games."""
    user.call("[ringrift.__version__]")
    user.call("ringrift.GameBatch.CELL_FIELDS, ringrift.GameBatch.GLOBAL_FIELDS", values=".")
    user.call(describe_a_finished_game, values="over")
    user.call(play_own_player, values="match.key match.names games")
    user.call(evaluate_with_the_expert, values="actions policy_sum win_sum")
    for program in (save_and_load_a_net, play_in_pettingzoo):
        user.call(program, values=".")
    for failing in (
        choose_after_the_end,
        evaluate_after_the_end,
        step_illegally_in_pettingzoo,
        "ringrift.none",
        "ringrift.Game.start('hex8_2p').play('P 9,9 1')",
        "ringrift.load_player('none', 'hex8_2p')",
        "ringrift.load_player('heuristic', 'hex9_2p')",
        "ringrift.play_match(['random'], 'hex8_2p')",
        "ringrift.new_net('hex8_2p', 'none')",
        "ringrift.load_net('expert')",
        "ringrift.load_net('none.pth')",
        "ringrift.load_net('tuned.pth', 'square8_2p')",
        "ringrift.encode(ringrift.new_net('hex8_2p'), ringrift.GameBatch.start('square8_3p', 1))",
        "ringrift.load_samples('none', 'hex8_2p')",
        "ringrift.load_samples('none', 'hex8_2p', max_games=0)",
        "ringrift.ExperimentRequest(share=2)",
        f"{CLUSTER}.status()",
    ):
        user.call(failing)


def cluster_research(user):
    """Calls at a node with stored games and a finished experiment."""
    for program in (read_samples, compute_gradients):
        user.call(program, values=".")
    user.call("ringrift.Cluster(data_dir='node').status().champions", values="hex8_2p.sha256")
    user.call(f"len(ringrift.load_samples({CLUSTER}.export_games('hex8_2p'), 'hex8_2p')) > 0", values=".")
    user.call(f"{CLUSTER}.export_games('square8_2p')")
    user.call(f"{CLUSTER}.experiments.list()", values="[].name", types=False)
    user.call(f"{CLUSTER}.experiments.wait(1)", values="status winner variants[].verdict")
    user.call(f"{CLUSTER}.experiments.get(99)")
    user.call("ringrift.Cluster('$url', token='wrong-token-0123456789').experiments.cancel(1)")
    match = "ringrift.ExperimentRequest(players=('seven:2', 'heuristic'), games=40, dry_run=True)"
    user.call(f"{CLUSTER}.experiments.start({match})", values="id kind")
    training = "ringrift.ExperimentRequest(variants=({'training.learning_rate': 0.003},), name='faster')"
    user.call(f"{CLUSTER}.experiments.start({training})", values="id name kind variants[].settings", volatile="jobs")
    user.call(f"{CLUSTER}.experiments.cancel(2)", values="status", types=False)
    user.call(f"{CLUSTER}.experiments.adopt(2)")
    user.call(f"{CLUSTER}.experiments.adopt(2, 1, force=True)", values="changed changes[].key changes[].after")
    user.call(f"{CLUSTER}.experiments.undo(2)", values="changed changes[].key")


class FirstLegal:
    name = "first legal"

    def choose(self, batch, rows):
        legal = batch.legal(rows)
        return legal.ids[legal.offsets[:-1]]


def play_own_player():
    import ringrift

    match = ringrift.play_match(["heuristic", FirstLegal()], GAME, games=2)
    return {"match": match, "wins": match.wins, "share": match.share(0), "games": sum(match.wins)}


def play_to_the_end():
    import ringrift

    game = ringrift.Game.start(GAME)
    player = ringrift.load_player("heuristic:2", GAME, seed=1)
    while not game.over:
        game.decide(ringrift.choose_action(player, game))
    return game


def describe_a_finished_game():
    game = play_to_the_end()
    return {"over": game.over, "text": game.text(), "outcome": game.outcome}


def choose_after_the_end():
    import ringrift

    ringrift.choose_action(FirstLegal(), play_to_the_end())


def evaluate_after_the_end():
    import ringrift

    ringrift.evaluate(ringrift.new_net(GAME), play_to_the_end())


def evaluate_with_the_expert():
    import ringrift

    prediction = ringrift.evaluate(ringrift.load_net("expert", GAME), ringrift.Game.start(GAME))
    return {
        "win": prediction.win,
        "win_sum": round(sum(prediction.win), 3),
        "actions": len(prediction.policy),
        "policy_sum": round(sum(prediction.policy.values()), 3),
    }


def save_and_load_a_net():
    import torch

    import ringrift

    digest = ringrift.save_net(ringrift.new_net(GAME, "1x16"), "tuned.pth")
    return {
        "returns the digest": digest == sha256(Path("tuned.pth").read_bytes()).hexdigest(),
        "is a module": isinstance(ringrift.load_net("tuned.pth", GAME), torch.nn.Module),
    }


def play_in_pettingzoo():
    from ringrift.pettingzoo import PLANES, env

    environment = env("square8_3p")
    environment.reset()
    rewards = {}
    for agent in environment.agent_iter():
        observation, rewards[agent], terminated, _, _ = environment.last()
        environment.step(None if terminated else observation["action_mask"].argmax())
    return PLANES, rewards, {name: (array.shape, str(array.dtype)) for name, array in observation.items()}


def step_illegally_in_pettingzoo():
    from ringrift.pettingzoo import env

    environment = env(GAME)
    environment.reset()
    environment.step(environment.last()[0]["action_mask"].argmin())


def read_samples():
    """The shape, type and sum of each documented array."""
    import ringrift

    samples = ringrift.load_samples("node", GAME, max_games=2)
    names = ("cells", "globals", "legal.ids", "legal.offsets", "policy", "win", "root_value", "row_of")
    arrays = {name: attrgetter(name)(samples) for name in names}
    return {name: (array.shape, str(array.dtype), round(float(array.sum()))) for name, array in arrays.items()}


def compute_gradients():
    import torch

    import ringrift

    net = ringrift.new_net(GAME, "1x16")
    batch = next(ringrift.iter_samples("node", GAME, batch_games=1))
    inputs = ringrift.encode(net, batch)
    outputs = net(inputs)
    loss = ringrift.policy_loss(outputs.logits, inputs.counts, torch.from_numpy(batch.policy))
    loss += torch.nn.functional.cross_entropy(outputs.win, torch.from_numpy(batch.win))
    loss.backward()
    return list(outputs.logits.shape), list(outputs.win.shape), bool(loss.isfinite())
