"""An owner that runs no jobs gets a verdict from two audited guests, and never receives a net of the experiment.

python -m tests.soak.experiment_guests FOLDER
"""

import sys
from pathlib import Path

from managers.experiments.schemas import ExperimentRequest
from p2p.client.experiments import ExperimentClient
from p2p.client.nets import NetClient
from p2p.client.node_http import NodeHttp
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import expert_net_path
from tests.support.nodes.process_cluster import ProcessCluster
from tests.support.system.waiting import wait_until

GAME = "hex8_2p"
OWNER = (
    f"games=[{GAME}]", "jobs.trained_by=invited", "jobs.judged_by=invited", "training.batch_size=32",
    "selfplay.bootstrap_games=100000",
)  # fmt: skip
GAMES_MIN = 300  # a trial keeps the window that it starts with, and the first games do not fill a batch
REQUEST = {"variants": [{"learning_rate": 0.5}], "parent": "mine", "steps": 10, "seeds": 3, "games": 60, "sims": 0}


def start_guest(cluster, port_name):
    (invitation,) = wait_until(lambda: cluster.request("owner", "POST", "/admin/tokens", {}).get("tokens"))
    guest = invitation["node"]
    cluster.ports[guest] = cluster.ports[port_name]
    cluster.command("tokens", "use", invitation["token"], "--data-dir", str(cluster.folder / guest)).check_returncode()
    cluster.start(guest, (), "node.disable_local_tasks=false", "node.cores=1")
    return guest


def count_games(cluster):
    return sum(game["games"] for game in cluster.request("owner").get("games", ()))


def main(folder):
    folder.mkdir(parents=True)
    cluster = ProcessCluster(folder, ["owner", "first", "second"])
    try:
        cluster.start("owner", (), *OWNER)
        guests = {start_guest(cluster, name) for name in ("first", "second")}
        http = NodeHttp(f"http://127.0.0.1:{cluster.ports['owner']}")
        parent = NetClient(http).upload(expert_net_path(ConfigKey.parse(GAME)), name="mine")
        wait_until(lambda: count_games(cluster) >= GAMES_MIN, "the guests' games", limit_s=900, poll_s=2)
        probe = {**REQUEST, "dry_run": True}
        wait_until(
            lambda: "plan" in cluster.request("owner", "POST", "/admin/experiments", probe), limit_s=900, poll_s=2
        )
        client = ExperimentClient(http.request)
        report = client.wait(client.start(ExperimentRequest(**REQUEST, share=1)).id)
        print(report.summary, report.cost, *report.trials, sep="\n")
        assert (report.variants[0].verdict, {trial.node for trial in report.trials}) == ("worse", guests)
        assert {path.stem for path in (folder / "owner").rglob("*.pth")} == {parent.sha256}
    finally:
        cluster.end()


if __name__ == "__main__":
    main(Path(sys.argv[1]).absolute())
