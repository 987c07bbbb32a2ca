"""Any mix of servers, rented containers and laptops becomes one cluster from the one documented command.

python -m tests.soak.mixes FOLDER [--seeds 40]

Each seed draws three to five hosts (tests/hosts), their kinds, and the order and the pauses of their starts. The nodes
are told the addresses that can be dialled, as a person would. One line of JSON for each: seconds until all agree, and,
where the leader's host vanishes and two steady ones that can be dialled are left, until the next write. Where no host
can be dialled, every node must say what to change. Exit code 1 if a mix fails.
"""

import argparse
import json
import random
import sys
from collections.abc import Mapping
from pathlib import Path
from time import monotonic, sleep

from tests.soak.servers import (
    HEALTHY_S,
    PORT,
    ServerCluster,
    hindered,
    hosts,
    is_converged,
    rented_environment,
    servers,
)
from tests.support.nodes.process_cluster import JsonResponse

OUTER = 33526  # of the first container's port; the next one has the next
KINDS = ("public", "mapped", "nat", "spot")
PAUSE_MAX_S = 6.0
WRITTEN_S = 5.0  # for the next write after the leader's host has vanished
STEADY = {"public", "mapped"}


def drawn(rng: random.Random, seed: int) -> dict[str, str]:
    """Kinds of hosts by name; in one of ten mixes nobody can dial anybody."""
    kinds = KINDS if seed % 10 != 9 else ("nat",)
    return {name: rng.choice(kinds) for name in "abcde"[: rng.randint(3, 5)]}


def run(folder: Path, seed: int) -> JsonResponse:
    """One mix."""
    rng = random.Random(seed)
    kinds = drawn(rng, seed)
    found: JsonResponse = {"seed": seed, "hosts": " ".join(kinds.values())}
    here = {
        name: f"mapped:{PORT}={OUTER + number}" if kind == "mapped" else kind.replace("spot", "public")
        for number, (name, kind) in enumerate(kinds.items())
    }
    folder.mkdir(parents=True)
    with servers(folder, here) as cluster:
        order = rng.sample([*kinds], len(kinds))
        for name in order:
            own = ("node.spot=true",) if kinds[name] == "spot" else ()
            cluster.start(name, "", *own, environment=rented_environment(cluster, name, kinds[name]))
            sleep(rng.uniform(0, PAUSE_MAX_S))
        began = monotonic()
        if {*kinds.values()} == {"nat"}:
            return found | advised(cluster, began)
        cluster.until(lambda them: len(them) == len(kinds) and is_converged(them) and all(map(is_well, them)))
        healthy_s = monotonic() - began
        found |= {"healthy_s": round(healthy_s, 1), "ok": healthy_s <= HEALTHY_S}
        written_s = outlived(cluster, kinds)
    if written_s is None:
        return found
    return {**found, "next_write_s": round(written_s, 1), "ok": found["ok"] and written_s <= WRITTEN_S}


def is_well(status: JsonResponse) -> bool:
    """Whether a node can work and has heard of everybody."""
    return "'status': 'ok'" in str(status["health"])


def advised(cluster: ServerCluster, began: float) -> JsonResponse:
    """Whether every node says what to change, where nobody can dial anybody."""
    while monotonic() - began < HEALTHY_S:
        if all("--advertise" in (cluster.folder / f"{name}.log").read_text() for name in cluster.processes):
            return {"advised_s": round(monotonic() - began, 1), "ok": True}
        sleep(0.5)
    return {"advised_s": None, "ok": False}


def outlived(cluster: ServerCluster, kinds: Mapping[str, str]) -> float | None:
    """The leader's host vanishes: seconds until the next write; None where fewer than two steady hosts are left."""
    sleep(15.0)  # until enough nodes vote
    leader = str(cluster.request(next(iter(kinds)))["leader_id"])
    left = [name for name, kind in kinds.items() if kind in STEADY and name != leader]
    if len(left) < 2:
        return None
    hosts(cluster.net, "cut", leader)
    cluster.kill(leader)
    began = monotonic()
    while monotonic() - began < 4 * HEALTHY_S:
        for name in left:
            if cluster.request(name, "POST", "/admin/halt", {"reason": "written"}).get("changed"):
                return monotonic() - began
        sleep(0.05)
    return monotonic() - began


def main() -> int:
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--seeds", type=int, default=40)
    parser.add_argument("--first", type=int, default=0)
    wish = parser.parse_args()
    if why := hindered():
        print(why, file=sys.stderr)
        return 1
    faults = 0
    for seed in range(wish.first, wish.first + wish.seeds):
        try:
            found = run(wish.folder / str(seed), seed)
        except AssertionError as error:
            found = {"seed": seed, "ok": False, "why": str(error)[:1500]}
        print(json.dumps(found), flush=True)
        faults += not found["ok"]
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
