"""Creates a node's folder with promotions, a rollback, finished jobs and tokens. Only the recorder runs this."""

import json
import time
from pathlib import Path

from tests.contract.user import ADMIN_TOKEN, IDLE

HEX8 = {"board_type": "hex8", "num_players": 2}
SHORT_JOBS = {
    "node.cores": 1, "selfplay.sims": 2, "selfplay.minutes_per_job": 0.1, "selfplay.bootstrap_games": 8,
    "training.trigger_threshold_games": 8, "training.min_interval_seconds": 3600, "training.steps": 4,
    "training.batch_size": 16, "training.precision": "fp32", "evaluation.games": 10, "evaluation.games_max": 10,
    "evaluation.shadow_games_per_config": 2, "rollback.enabled": "false",
}  # fmt: skip


def write_net(user, version):
    """Write node/models/netVERSION.pth. Its weights are zero, so that it compresses to almost nothing."""
    from ringrift_core.game.config_key import ConfigKey
    from ringrift_core.nn.formats.checkpoint import save_checkpoint
    from ringrift_core.nn.formats.checkpoint_metadata import CheckpointMetadata
    from ringrift_core.nn.net import Net

    net, path = Net(ConfigKey.parse("hex8_2p"), "nano"), Path(f"node/models/net{version}.pth")
    for weights in net.parameters():
        weights.data.zero_()
    path.parent.mkdir(parents=True, exist_ok=True)
    user.names[f"net{version}"] = save_checkpoint(path, net, CheckpointMetadata(version, "2026-01-01T00:00:00+00:00"))


def add_settings_and_experiment(user):
    """Revisions of the cluster's settings, a finished experiment and an uploaded net with a name."""
    for change in ("set training.weight_decay=0.001 --reason 'more decay'", "set training.passes=3", "undo"):
        user.prepare(f"ringrift-p2p config {change} --data-dir node")
    request = {"players": ["heuristic", "random"], "games": 24, "share": 1, "name": "baselines"}
    status, report = user.send("POST", "/admin/experiments", request, token=ADMIN_TOKEN)
    assert status < 400, report
    user.fetch("/experiments/1", lambda body: body.get("ended_at"))
    write_net(user, 7)
    user.prepare("ringrift-p2p models upload node/models/net7.pth --name seven --note zeros --data-dir node")


def create(user):
    options = " ".join(f"--set {key}={value}" for key, value in SHORT_JOBS.items())
    options += " --set evaluation.rating_games=2"
    with user.node(f"{options} {IDLE}"):
        # The node never has net 1, so its registry's numbers differ from those that the nets carry.
        for version in (2, 3, 4, 5):
            write_net(user, version)
            user.prepare(f"ringrift promote --force --model node/models/net{version}.pth --game hex8_2p "
                         "--reason history --data-dir node")  # fmt: skip
        user.prepare("ringrift promote --rollback --game hex8_2p --reason 'before the upgrade' --data-dir node")
        write_net(user, 9)
    with user.node(options):
        for kind in ("selfplay", "training", "gauntlet"):
            jobs = user.fetch(f"/jobs?kind={kind}&status=ended", lambda body: body["jobs"])["jobs"]
            user.names[kind] = jobs[-1]["id"]
        add_settings_and_experiment(user)
        user.fetch("/jobs?kind=rating&status=ended", lambda body: body["jobs"])
        user.prepare("ringrift loop --halt --reason 'for the upgrade' --data-dir node")
        user.fetch("/jobs?status=running", lambda body: not body["jobs"])
        user.names["candidate"] = next(net["sha256"] for net in user.fetch("/models")["models"] if net["parent"])
        invitation = json.loads(user.prepare("ringrift-p2p tokens create --json --data-dir node"))["tokens"][0]
        user.names |= {"guest": invitation["node"], "guest_token": invitation["token"]}
        viewer = json.loads(user.prepare("ringrift-p2p tokens create --look --json --data-dir node"))["tokens"][0]
        user.names |= {"viewer": viewer["node"], "view_token": viewer["token"]}
        user.prepare("ringrift backup backup --data-dir node")
    for path in (*Path("node").glob("data/jobs/**/*.json"), *Path("node").glob("logs/jobs/*.log")):
        path.write_text(path.read_text().replace(f"{Path.cwd()}/", ""))
    names = {name: value for name, value in user.names.items() if name not in {"cwd", "url"}}
    Path("names.json").write_text(json.dumps(names | {"stopped_at": time.time()}))
