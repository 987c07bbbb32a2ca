"""FaultSchedule: faults and writes on a learning cluster of three voters, and the invariants after healing."""

import http.client
import json
import logging
from contextlib import closing, suppress
from itertools import count

from managers.promotion.net_importer import model_path_for_digest
from managers.state.records.jobs import JobStatus
from managers.state.state_machine import StateMachine
from ringrift_core.registry.model_files import file_sha256
from tests.support.nodes.process_cluster import REQUEST_S, is_converged
from tests.support.virtual.clock import is_readable
from tests.support.virtual.cluster import LEARNS
from tests.virtual.schedules.schedule import InvariantViolation, Schedule

GAME = "hex8_2p"
SETTING = "training.save_every"  # each write gives it a new value
STEPS = 24
FAULTS = {
    "crash": 2, "crash_raft": 1, "restart": 1, "pause": 1, "suspend": 1, "isolate": 1, "cut_link": 1, "fill_disk": 1,
    "step_clock": 1, "boot_with_wrong_clock": 1,
    "write_to_isolated_leader": 1, "depose_deciding_leader": 1, "lose_commit_notice": 1, "crash_after_commit": 1,
    "outlive_lease": 1,
}  # fmt: skip
OTHER_ACTIONS = {"repair": 6, "change_setting": 5, "promote": 2}
GAPS_S = {0.001: 20, 0.05: 20, 1.0: 30, 4.0: 29, 35.0: 1}  # weights; from within a commit to longer than a lease
WRITE_TURNS = (0, 3)  # turns of all processes, after which a follower would know that its write is committed
ELECTION_S = 15.0
AIM_S = 60.0  # the longest wait for the moment of a fault
HEALING_S = 180.0  # for the invariants to hold after the last repair

logger = logging.getLogger(__name__)


class FaultSchedule(Schedule):
    """Three voters, and for every fourth seed a non-voter."""

    def __init__(self, cluster, seed):
        super().__init__(cluster, seed, FAULTS, OTHER_ACTIONS)
        self.names = "abcd" if seed % 4 == 3 else "abc"
        self.acknowledged = set()  # values of SETTING, and digests of promoted nets
        self._values = count(1000)
        self._pending = {}  # the node of each open request, and what it writes

    def start(self):
        self.cluster.settings += LEARNS
        self.cluster.scheduler.timer_slack_s = 0.05  # timers of different nodes then race, and cost less
        self.cluster.start_voters()
        for name in self.names[3:]:
            self.cluster.start(name, "a")
            self.cluster.until(is_converged)

    def run(self):
        """Returns a line about what has happened."""
        self.start()
        for _ in range(STEPS):
            self.step(GAPS_S)
        self.heal_and_check()
        champions = len(self.local("a").state.learner(GAME).reigns)
        return f"{len(self.acknowledged)} acknowledged writes, {champions} champions"

    def start_node(self, name):
        self.cluster.start(name)

    def run_until(self, holds, limit_s):
        """Requests stay open meanwhile, so that the next fault may hit them."""
        has_held = self.cluster.scheduler.run(limit_s, holds)
        for connection in list(self._pending):
            if is_readable(connection.sock):
                self._read_response(connection)
        return has_held

    def crash_raft(self, name):
        if self.has_started(name) and (process := self.cluster.raft_process(name)):
            process.kill()

    # ---- faults that wait for their moment; each begins with a healthy cluster ----

    def write_to_isolated_leader(self, _name):
        """The leader does not know yet that it is alone. Then its successor gets another write."""
        leader = self._recover()
        self.isolate(leader)
        self.change_setting(leader)
        self.change_setting(self._wait_for_successor(leader))

    def depose_deciding_leader(self, _name):
        """The leader is cut off when it has a job to assign, and returns as soon as it has a successor."""
        leader = self._recover()
        self._send(leader, "/admin/selfplay", {"board_type": "hex8", "num_players": 2, "num_games": 2}, None)
        self.run_until(lambda: any(job.status is JobStatus.QUEUED for job in self._active_jobs(leader)), AIM_S)
        self.rng.choice((self.isolate, self.pause))(leader)
        self._wait_for_successor(leader)
        self.repair(leader)

    def lose_commit_notice(self, _name):
        """A follower is cut off as it reports the start of a job, so it cannot know the outcome, and must repeat it."""
        leader = self._recover()
        started = self.cluster.jobs.started
        known_count = len(started)
        if self.run_until(lambda: len(started) > known_count and started[-1].node != leader, AIM_S):
            follower = started[-1].node
            turns = count(self.rng.randrange(*WRITE_TURNS), -1)
            self.run_until(lambda: next(turns) <= 0, 1.0)
            self.isolate(follower)
            self.sleep(4.0)
            self.repair(follower)

    def crash_after_commit(self, _name):
        """The leader and the only other voter with a write crash. One returns, and meets the voter without it."""
        leader = self._recover()
        outdated, follower = self.rng.sample([name for name in "abc" if name != leader], 2)
        self.isolate(outdated)
        value = self.change_setting(leader)
        self.run_until(lambda: self._has_setting(leader, value), ELECTION_S)
        self.sleep(0.001)
        self.crash(follower)
        self.crash(leader)
        self.repair(outdated)
        self.repair(self.rng.choice((leader, follower)))
        self._wait_for_successor(None)

    def outlive_lease(self, _name):
        """A follower finishes a job while it is cut off, and returns when the job has been assigned again."""
        leader = self._recover()

        def find_job():
            running = (job for job in self._active_jobs(leader) if job.status is JobStatus.RUNNING)
            return next((job for job in running if job.kind != "selfplay" and job.node != leader), None)

        if self.run_until(find_job, AIM_S):
            job = find_job()
            self.isolate(job.node)
            self.run_until(lambda: self.local(leader).state.jobs.get(job.id).fence != job.fence, AIM_S)
            self.repair(job.node)

    def _recover(self):
        """Repair all nodes, and return the leader."""
        for name in sorted(self.faulty):
            self.repair(name)

        def has_recovered():
            return all(map(self.has_started, self.names)) and len(self.list_leaders()) == 1

        if not self.run_until(has_recovered, HEALING_S):
            self.cluster.raise_node_failures()
            raise InvariantViolation("the cluster has no leader, although all nodes are repaired")
        return self.list_leaders()[0]

    def _wait_for_successor(self, leader):
        """Returns any other node if none was elected."""
        self.run_until(lambda: set(self.list_leaders()) - {leader}, ELECTION_S)
        return next(name for name in (*self.list_leaders(), *self.names) if name != leader)

    def _active_jobs(self, name):
        return self.local(name).state.jobs.active.values()

    def _has_setting(self, name, value):
        return self.local(name).state.settings.values.get(SETTING) == value

    # ---- writes ----

    def change_setting(self, name):
        value = next(self._values)
        self._send(name, "/admin/config", {"set": {SETTING: value}}, value)
        return value

    def promote(self, name):
        local = self.local(name)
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
        try:
            self.wait_for_invariants(lambda: list(self._find_violations()) or self._check_health(), limit_s, 2.0)
        finally:
            for connection in self._pending:
                connection.close()

    def _find_violations(self):
        nodes = list(map(self.local, self.names))
        if len({StateMachine().dump(node.state) for node in nodes}) > 1:
            yield "the states of the nodes differ"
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

    def _check_state(self, node):
        learner = node.state.learner(GAME)
        stored = {revision.after.get(SETTING) for revision in node.state.settings.history}
        stored |= {reign.sha256 for reign in learner.reigns}
        if lost := self.acknowledged - stored:
            yield f"acknowledged writes are lost on {node.name}: {lost}"
        if learner.total_data.games != self.cluster.jobs.games_played:
            yield f"games are miscounted: {learner.total_data.games} of {self.cluster.jobs.games_played}"
