"""Random faults and writes on a learning cluster, drawn from a seed, and the invariants that hold after healing.

    python -m tests.virtual.fault_schedule FOLDER --seeds 200

The command skips the seeds that have passed in this folder before, and keeps the files of those that fail.
"""

import argparse
import gc
import http.client
import json
import logging
import random
import shutil
import sys
import time
import traceback
from collections import defaultdict
from contextlib import closing, suppress
from itertools import count
from pathlib import Path

from managers.promotion.net_importer import model_path_for_digest
from managers.state.cluster_state import TransitionKind
from ringrift_core.registry.model_files import file_sha256
from tests.support.nodes.process_cluster import REQUEST_S, is_converged
from tests.support.virtual.clock import is_readable
from tests.support.virtual.cluster import LEARNS, virtual_cluster

GAME = "hex8_2p"
SETTING = "training.save_every"  # each write gives it a new value
STEPS = 24
ACTIONS = {  # weights of the methods of FaultSchedule
    "crash": 2, "crash_raft": 1, "restart": 1, "pause": 2, "isolate": 2, "cut_link": 1, "fill_disk": 1,
    "repair": 8, "change_setting": 8, "promote": 3,
}  # fmt: skip
GAPS_S = {0.001: 20, 0.05: 20, 1.0: 30, 4.0: 29, 35.0: 1}  # weights; from within a commit to longer than a lease
HEALING_S = 180.0  # for the invariants to hold after the last repair

logger = logging.getLogger(__name__)


class FaultSchedule:
    """Three voters, and for every fourth seed a non-voter."""

    def __init__(self, cluster, seed):
        self.cluster = cluster
        self.names = "abcd" if seed % 4 == 3 else "abc"
        self.acknowledged = set()  # values of SETTING, and digests of promoted nets
        self._rng = random.Random(seed)
        self._values = count(1000)
        self._pending = {}  # the node of each open request, and what it writes
        self._faulty = set()
        self._transitions = defaultdict(set)  # by seq, from all nodes

    def start(self):
        self.cluster.settings += LEARNS
        self.cluster.scheduler.timer_slack_s = 0.05  # timers of different nodes then race, and cost less
        self.cluster.on_node.append(lambda node: node.link.consensus.on_applied(self._record_command))
        self.cluster.start_voters()
        for name in self.names[3:]:
            self.cluster.start(name, "a")
            self.cluster.until(is_converged)

    def run(self):
        self.start()
        for _ in range(STEPS):
            action = self._draw(ACTIONS)
            name = self._choose_node(action)
            if action == "repair" or self._is_awake(name):
                logger.info("=== %s %s", action, name)
                getattr(self, action)(name)
            self.sleep(self._draw(GAPS_S))
        self.heal_and_check()

    def sleep(self, seconds):
        """Requests stay open meanwhile, so that the next fault may hit them."""
        time.sleep(seconds)
        for connection in list(self._pending):
            if is_readable(connection.sock):
                self._read_response(connection)

    def _draw(self, weights):
        return self._rng.choices(list(weights), weights.values())[0]

    def _choose_node(self, action):
        """The leader is chosen twice as often as another node."""
        if action == "repair" and self._faulty:
            return self._rng.choice(sorted(self._faulty))
        leaders = [name for name in self.names if self._is_awake(name) and self.cluster.nodes[name].local.is_leader]
        return self._rng.choice([*self.names, *leaders])

    def _is_awake(self, name):
        process = self.cluster.processes.get(name)
        return process is not None and not process.is_frozen and not process.is_closed()

    # ---- faults ----

    def crash(self, name):
        self._faulty.add(name)
        self.cluster.kill(name)

    def crash_raft(self, name):
        if process := self.cluster.raft_process(name):
            process.kill()

    def restart(self, name):
        self.cluster.machines[name].is_disk_full = False  # a node refuses to start on a full disk
        self.cluster.stop(name)
        self.cluster.start(name)

    def pause(self, name):
        self._faulty.add(name)
        self.cluster.freeze(name)

    def isolate(self, name):
        self._faulty.add(name)
        self.cluster.partition(name, self.names.replace(name, ""))

    def cut_link(self, name):
        self._faulty.add(name)
        self.cluster.partition(name, self._rng.choice(self.names.replace(name, "")))

    def fill_disk(self, name):
        if "health" in self.cluster.request(name):  # it has started
            self._faulty.add(name)
            self.cluster.machines[name].is_disk_full = True

    def repair(self, name):
        self._faulty.discard(name)
        self.cluster.heal(name)
        self.cluster.unfreeze(name)
        self.cluster.machines[name].is_disk_full = False
        if name not in self.cluster.processes:
            self.cluster.start(name)

    # ---- writes ----

    def change_setting(self, name):
        value = next(self._values)
        self._send(name, "/admin/config", {"set": {SETTING: value}}, value)

    def promote(self, name):
        local = self.cluster.nodes[name].local
        net = self.cluster.jobs.register_net(local.folder, GAME, local.state.learner(GAME).champion)
        body = {"model_path": model_path_for_digest(net.sha256), "board_type": "hex8", "num_players": 2}
        self._send(name, "/admin/promote", {**body, "force": True, "reason": "scheduled"}, net.sha256)

    def _send(self, name, path, body, written):
        connection = self.cluster.connection(name, REQUEST_S)
        with suppress(ConnectionError):  # the node is starting
            connection.request("POST" if body else "GET", path, body and json.dumps(body))
            self._pending[connection] = name, written

    def _read_response(self, connection):
        name, written = self._pending.pop(connection)
        with closing(connection), suppress(OSError, http.client.HTTPException):
            response = connection.getresponse()
            body = json.loads(response.read())
            logger.info("=== response to %s: %s", written, body)
            assert response.status != 500, body
            if body.get("changed") or (body.get("result") or {}).get("promoted"):
                self.acknowledged.add(written)
            elif "number" in body and not (body["result"] or body["error"]):  # the ticket of a promotion
                self._send(name, f"/admin/promote/{body['number']}", None, written)

    # ---- invariants ----

    def heal_and_check(self, limit_s=HEALING_S):
        for name in self.names:
            self.repair(name)
        self.cluster.jobs.faults["selfplay"] = "hang"  # so that the count of games can catch up
        deadline = time.monotonic() + limit_s
        while True:
            self.sleep(2.0)
            self.cluster.raise_node_failures()
            violations = list(self._find_violations()) or list(self._check_health())
            if not violations or time.monotonic() > deadline:
                break
        for connection in self._pending:
            connection.close()
        assert not violations, "\n".join(violations)

    def _record_command(self, before, after, result):
        if after.seq > before.seq and not self.cluster.scheduler.current.is_killed:
            self._transitions[after.seq].add((after.now, result.transitions))

    def _find_violations(self):
        yield from self._check_history()
        nodes = [self.cluster.nodes[name].local for name in self.names]
        for node in nodes:
            yield from self._check_state(node)
            for condition in node.conditions.active:
                if condition.needs_attention:
                    yield f"a condition has not cleared on {node.name}: {condition.type}: {condition.summary}"
        champions = {node.state.learner(GAME).champion for node in nodes}
        champions |= {file_sha256(node.folder.models / f"canonical_{GAME}.pth") for node in nodes}
        if len(champions) > 1:
            yield f"the champions differ: {champions}"

    def _check_health(self):
        statuses = [self.cluster.request(name) for name in self.names]
        if not is_converged(statuses) or any(status["health"]["status"] != "ok" for status in statuses):
            yield f"the cluster has not recovered: {list(map(self.cluster.summarize_status, statuses))}"

    def _check_history(self):
        completed = set()
        for seq, versions in self._transitions.items():
            if len(versions) > 1:
                yield f"nodes have applied different commands as number {seq}"
            _, transitions = next(iter(versions))
            for job in (change.job for change in transitions if change.what is TransitionKind.JOB_SUCCEEDED):
                if job in completed:
                    yield f"a job counts twice: {job}"
                completed.add(job)

    def _check_state(self, node):
        learner = node.state.learner(GAME)
        stored = {revision.after.get(SETTING) for revision in node.state.settings.history}
        stored |= {reign.sha256 for reign in learner.reigns}
        if lost := self.acknowledged - stored:
            yield f"acknowledged writes are lost on {node.name}: {lost}"
        if learner.total_data.games != self.cluster.jobs.games_played:
            yield f"games are miscounted: {learner.total_data.games} of {self.cluster.jobs.games_played}"


def run_seed(folder, seed):
    """Returns a line about the run, which begins with "passed" or "FAILED"."""
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    try:
        with virtual_cluster(folder, seed=seed) as cluster:
            began = time.monotonic()
            schedule = FaultSchedule(cluster, seed)
            schedule.run()
            state = cluster.nodes["a"].local.state
            figures = (
                f"{time.monotonic() - began:.0f} virtual s, {state.seq} commands, "
                f"{len(schedule.acknowledged)} acknowledged writes, {len(state.learner(GAME).reigns)} champions"
            )
    except Exception:  # noqa: BLE001 - the other seeds still run
        return f"FAILED, see {folder}/cluster.log\n{traceback.format_exc(limit=-3)}"
    shutil.rmtree(folder)
    return f"passed: {figures}"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--seeds", type=int, default=200)
    options = parser.parse_args()
    options.folder.mkdir(parents=True, exist_ok=True)
    gc.freeze()
    gc.set_threshold(20_000)
    failed = []
    for seed in range(options.first, options.first + options.seeds):
        receipt = options.folder / f"{seed}.passed"
        if receipt.exists():
            continue
        began = time.process_time()
        outcome = run_seed(options.folder / str(seed), seed)
        print(f"seed {seed} ({time.process_time() - began:.1f} CPU s) {outcome}", flush=True)
        if outcome.startswith("passed"):
            receipt.write_text(f"{outcome}\n")
        else:
            failed.append(seed)
    print(f"{options.seeds - len(failed)} of {options.seeds} seeds have passed; failed: {failed}")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
