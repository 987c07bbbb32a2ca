"""Compares the selfplay speed of three nodes on one machine with that of a single node; prints JSON.

    python -m benchmarks.mesh_selfplay [--game hex8_2p] [--sims 16] [--processes 2] [--turns 6] [--seconds 20]

The three nodes are started as `up` does. Both sides have the same cores, play with the same random nano net and never
train. The figures of the three nodes include all that a cluster does: three control processes, three voters, and copies
of shards on two nodes. selfplay_sides.py explains how speed is measured.
"""

import argparse
import http.client
import json
import sys
import tempfile
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path
from time import monotonic

from benchmarks.loop_selfplay import SELFPLAY_ONLY, answer, arguments, loop_command, shown
from benchmarks.selfplay_sides import READY_S, Rates, Side, await_ready, in_turns, kill_all, register_random_net, start
from managers.machine.node_folder import NodeFolder
from p2p.cli.node_commands.up import ensure_cluster_token, require_free_ports
from p2p.local_cluster.launch_plan import NodeLaunchPlan, SharedNodeOptions, build_node_arguments, plan_nodes
from ringrift_core.config.loading import load_settings
from ringrift_core.errors import RulesError
from ringrift_core.storage import make_folder

NODES = 3
PORT = 18_770  # of the first node
WARM_S = 12.0  # the nodes need it after each stop to elect a leader, exchange heartbeats and find their jobs again


def plans(options: argparse.Namespace, folder: Path) -> tuple[NodeLaunchPlan, ...]:
    """Plan the nodes, with the cores divided among them as `up` does."""
    node = load_settings(overrides={"node.data_dir": str(folder), "node.port": PORT}).settings.node
    node_plans = plan_nodes(node, NODES, options.processes, many_hosts=sys.platform == "linux")
    require_free_ports(node_plans)
    make_folder(folder)
    ensure_cluster_token(node_plans[0].token_file)
    return node_plans


def node_command(plan: NodeLaunchPlan, options: argparse.Namespace) -> list[str]:
    """The command of a node that writes the progress of its jobs to standard output."""
    settings = {name: str(value) for name, value in {"selfplay.sims": options.sims, **SELFPLAY_ONLY}.items()}
    words = build_node_arguments(plan, SharedNodeOptions(games=(options.game,), assignments=settings))
    return [sys.executable, "-m", "benchmarks.selfplay_node", *words]


def force(nodes: Side, plan: NodeLaunchPlan, options: argparse.Namespace, net: Path) -> None:
    """Make a net the champion once the nodes have a leader; RulesError if they refuse it or take too long."""
    board, _, players = options.game.rpartition("_")
    request = {
        "model_path": str(net), "force": True, "reason": "benchmark",
        "board_type": board, "num_players": int(players[0]),
    }  # fmt: skip
    until = monotonic() + READY_S
    while True:
        with suppress(OSError, http.client.HTTPException), closing(connection_to(plan)) as connection:
            connection.request("POST", "/admin/distribute-model", json.dumps(request))
            reply = connection.getresponse()
            content = reply.read()
            if reply.status < http.HTTPStatus.BAD_REQUEST:
                return
            if reply.status in {http.HTTPStatus.BAD_REQUEST, http.HTTPStatus.UNPROCESSABLE_ENTITY}:
                raise RulesError(f"the nodes refuse the net: {content!r}")
        if monotonic() > until:
            raise RulesError(f"the nodes take no net within {READY_S:g} s")
        nodes.listen(1.0)


def connection_to(plan: NodeLaunchPlan) -> http.client.HTTPConnection:
    """A connection to a node."""
    return http.client.HTTPConnection(plan.host, plan.port, timeout=READY_S)


def measure(options: argparse.Namespace, folder: Path, on_turn: Callable[[str], None]) -> dict[str, Rates]:
    """Measure both sides in turns; return their median rates."""
    nodes = plans(options, folder / "mesh")
    loop = NodeFolder(folder / "loop")
    first = NodeFolder(nodes[0].folder)
    for node_folder in (loop, first):
        make_folder(node_folder.root)
    register_random_net(loop, options.game)
    net = first.net(register_random_net(first, options.game))
    sides: list[Side] = []
    try:
        sides.append(Side([start(node_command(plan, options)) for plan in nodes], WARM_S))
        force(sides[0], nodes[0], options, net)
        await_ready(sides, options.processes)
        sides.append(Side([start(loop_command(loop, options))]))
        await_ready(sides, options.processes)
        return in_turns(("mesh", sides[0]), ("loop", sides[1]), options.turns, options.seconds, on_turn)
    finally:
        kill_all(sides)


def main() -> None:
    """Measure and print."""
    options = arguments(__doc__ or "")
    with tempfile.TemporaryDirectory() as name:
        print(answer(options, measure(options, Path(name), shown), "mesh", "loop"))


if __name__ == "__main__":
    main()
