"""The promotion runbook's commands, typed at a follower of three real nodes; prints what came of each as a table.

python -m tests.e2e.programs.promotion_runbook FOLDER

Each is typed three times: at the socket of the node, over HTTP with the admin token, and over HTTP without one. Nets
are files of the follower alone. The nodes play no games (promotion.skip_gauntlet), a dry run plays its own.
"""

import argparse
import json
import os
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from time import sleep

from managers.machine.node_folder import NodeFolder
from p2p.transport.socket_path import read_socket_record
from tests.support.nodes.process_cluster import ProcessCluster, is_converged
from tests.unit.registry.nets import saved_net

TOKENS = {"RINGRIFT_ADMIN_TOKEN": "admin-token-of-a-test", "RINGRIFT_CLUSTER_AUTH_TOKEN": "cluster-token-of-a-test"}
SOCKET, TOKEN, NOTHING = WAYS = ("socket", "HTTP with a token", "HTTP without one")
RINGRIFT = Path(sys.executable).parent / "ringrift"
COMMAND_S = 300.0
SHOWN_CHARS = 300
PAUSE_S = 5.0  # after a request to promote, until it is worked off
FIRST, SECOND = ("NET1", "NET2")  # stand for new nets
SETTINGS = ("promotion.skip_gauntlet=true", "evaluation.games=1", "evaluation.games_max=2")
HEX8 = '"board_type": "hex8", "num_players": 2'
LINES = (
    "loop --halt --reason maintenance",
    "loop --resume",
    f"promote --gauntlet --model {FIRST} --board-type hex8 --num-players 2 --games 2 --dry-run",
    f"promote --gauntlet --model {FIRST} --board-type hex8 --num-players 2 --games 50 --sync-to-cluster",
    f"promote --force --model {SECOND} --board-type hex8 --num-players 2",
    "promote --rollback",
    f'POST /admin/promote {{"model_path": "{SECOND}", {HEX8}, "gauntlet_games": 50}}',
    "GET /admin/promote/{number}",
    'POST /admin/distribute-model {"model_path": "models/canonical_hex8_2p.pth"}',
    f'POST /admin/distribute-model {{"model_path": "{SECOND}", {HEX8}, "force": true}}',
    'POST /admin/rollback {"model_id": "hex8_2p", "reason": "it plays nonsense"}',
    "GET /status",
)


@contextmanager
def three_nodes(folder: Path) -> Iterator[ProcessCluster]:
    """Nodes that have tokens and promote without games."""
    cluster = ProcessCluster(folder, "abc")
    try:
        for name, peers in (("a", ""), ("b", "a"), ("c", "ab")):
            cluster.start(name, peers, *SETTINGS, environment=TOKENS)
        cluster.until(lambda found: is_converged(found) and found[0]["voters"] == ["a", "b", "c"])
        yield cluster
    finally:
        cluster.end()


@dataclass
class FollowerConsole:
    """A node that does not lead, as people use it."""

    cluster: ProcessCluster
    name: str
    nets: int = 0

    @classmethod
    def of(cls, cluster: ProcessCluster) -> "FollowerConsole":
        """The first one."""
        leader = cluster.request("a")["leader_id"]
        return cls(cluster, next(name for name in cluster.processes if name != leader))

    @property
    def folder(self) -> Path:
        """Its data folder."""
        return self.cluster.folder / self.name

    @property
    def url(self) -> str:
        """Where it answers."""
        return f"http://127.0.0.1:{self.cluster.ports[self.name]}"

    def new_net(self) -> tuple[str, str]:
        """A net that this node alone has: its file as the node knows it, and its digest."""
        self.nets += 1
        models = NodeFolder(self.folder).models
        models.mkdir(exist_ok=True)
        net = saved_net(models, self.nets)
        return f"models/{net.path.name}", net.sha256

    def types(self, way: str, *words: str) -> tuple[int, str]:
        """The exit code of a `ringrift` command for this node, and what it prints."""
        where = ("--data-dir", str(self.folder)) if way == SOCKET else ("--url", self.url)
        return self._run(way, [str(RINGRIFT), *words, *where])

    def curls(self, way: str, method: str, path: str, body: str = "") -> tuple[int, str]:
        """The same of `curl`."""
        line = ["curl", "-sS", "-X", method, *(("-d", body) if body else ())]
        record = read_socket_record(self.folder)
        if way == SOCKET and record is not None:
            return self._run(way, [*line, "--unix-socket", record.socket, f"http://localhost{path}"])
        shown = ("-H", f"Authorization: Bearer {TOKENS['RINGRIFT_ADMIN_TOKEN']}") if way == TOKEN else ()
        return self._run(way, [*line, *shown, f"{self.url}{path}"])

    def _run(self, way: str, line: Sequence[str]) -> tuple[int, str]:
        done = subprocess.run(
            line,
            cwd=self.folder,
            env=environment(TOKENS if way == TOKEN else {}),
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=COMMAND_S,
            check=False,
        )
        return done.returncode, done.stdout.strip()


def environment(tokens: Mapping[str, str]) -> dict[str, str]:
    """That of this process with other tokens."""
    return {**{name: value for name, value in os.environ.items() if name not in TOKENS}, **tokens}


def results(follower: FollowerConsole, way: str) -> Iterator[str]:
    """What comes of each line."""
    (first_net, _), (second_net, _) = follower.new_net(), follower.new_net()
    number = "1"
    for line in LINES:
        typed = line.replace(FIRST, first_net).replace(SECOND, second_net).replace("{number}", number)
        first, _, rest = typed.partition(" ")
        if first not in {"GET", "POST"}:
            code, text = follower.types(way, *typed.split())
            yield f"{code}: {text}"
            continue
        path, _, body = rest.partition(" ")
        _, text = follower.curls(way, first, path, body)
        if path == "/admin/promote" and '"number"' in text:
            number = str(json.loads(text)["number"])
            sleep(PAUSE_S)
        yield text


def cell(line: str, text: str) -> str:
    """What came of a line, short enough for a table."""
    if line == "GET /status" and "error" not in json.loads(text):
        status = json.loads(text)
        text = json.dumps({name: status[name] for name in ("role", "promotion_status", "model_distribution")})
    return " ".join(text.split()).replace("|", "\\|")[:SHOWN_CHARS]


def main() -> None:
    """Start the nodes, type everything, print."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path, help="a new one, for the nodes")
    folder = parser.parse_args().folder.absolute()
    folder.mkdir(parents=True)
    found: dict[str, list[str]] = {way: [] for way in WAYS}
    with three_nodes(folder) as cluster:
        follower = FollowerConsole.of(cluster)
        for way in WAYS:
            for line, text in zip(LINES, results(follower, way), strict=True):
                print(f"{way}: {line}\n  {text}", file=sys.stderr, flush=True)
                found[way].append(cell(line, text))
    print(f"| typed | {' | '.join(WAYS)} |\n|{'---|' * 4}")
    for line, *cells in zip(LINES, *found.values(), strict=True):
        print(f"| `{line}` | {' | '.join(cells)} |")


if __name__ == "__main__":
    main()
