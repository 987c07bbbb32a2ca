"""Schedule: draws faults from a seed, and has those that can hit any node.

Each seed enables only a subset of the faults (swarm testing), because one fault often hides another: a node that
keeps crashing never lives long enough to act on a wrong clock.
"""

import logging
import random
import time

from tests.virtual.schedules.history import History

ENABLED_SHARE = 0.6
CLOCK_ERRORS_S = (-7200, -600, -30, 30, 600, 7200)

logger = logging.getLogger(__name__)


class InvariantViolation(AssertionError):  # noqa: N818 - the usual name
    """Unlike other errors of a run, this says what the product has done wrong."""


def require_none(violations):
    if violations := list(violations):
        raise InvariantViolation("\n".join(violations))


class Schedule:
    """A subclass has `names`, `start_node` and `run_until`. An action is a method that takes the name of a node."""

    def __init__(self, cluster, seed, faults, other_actions):
        """`faults` and `other_actions` are the weights of the actions, by name."""
        self.cluster = cluster
        self.rng = random.Random(seed)
        enabled = {fault: weight for fault, weight in faults.items() if self.rng.random() < ENABLED_SHARE}
        self.actions = enabled | other_actions
        self.faulty = set()  # the nodes that wait for a repair
        self.history = History(cluster)

    def step(self, gaps_s):
        """Carry out one action, and let some time pass. `gaps_s` has the weights of the possible times."""
        action = self.draw(self.actions)
        name = self.rng.choice(sorted(self.faulty) if action == "repair" and self.faulty else self.list_targets())
        if action == "repair" or self.is_awake(name):
            logger.info("=== %s %s", action, name)
            getattr(self, action)(name)
        self.sleep(self.draw(gaps_s))
        require_none(self.history.violations)

    def sleep(self, seconds):
        self.run_until(lambda: False, seconds)

    def draw(self, weights):
        return self.rng.choices(list(weights), weights.values())[0]

    def list_targets(self):
        """The leader is chosen twice as often as another node."""
        return [*self.names, *self.list_leaders()]

    def list_leaders(self):
        return [name for name in self.names if self.is_awake(name) and self.local(name).is_leader]

    def others(self, name):
        return [other for other in self.names if other != name]

    def local(self, name):
        return self.cluster.nodes[name].local

    def is_awake(self, name):
        process = self.cluster.processes.get(name)
        return process is not None and not process.is_frozen and not process.is_closed() and name in self.cluster.nodes

    def has_started(self, name):
        """A node that is still starting exits if its disk is full or its Raft process dies."""
        return self.cluster.is_serving(name)

    def wait_for_invariants(self, find_violations, limit_s, interval_s):
        deadline = time.monotonic() + limit_s
        while True:
            self.sleep(interval_s)
            require_none(self.history.violations)
            self.cluster.raise_node_failures()
            violations = list(find_violations())
            if not violations:
                return
            if time.monotonic() > deadline:
                require_none(violations)

    # ---- faults ----

    def crash(self, name):
        self.faulty.add(name)
        self.cluster.kill(name)

    def restart(self, name):
        self.cluster.machines[name].is_disk_full = False  # a node refuses to start on a full disk
        self.cluster.stop(name)
        self.start_node(name)

    def pause(self, name):
        self.faulty.add(name)
        self.cluster.freeze(name)

    def suspend(self, name):
        self.faulty.add(name)
        self.cluster.suspend(name)

    def isolate(self, name):
        self.faulty.add(name)
        self.cluster.partition([name], self.others(name))

    def cut_link(self, name):
        if others := self.others(name):
            self.faulty.add(name)
            self.cluster.partition([name], [self.rng.choice(others)])

    def fill_disk(self, name):
        if self.has_started(name):
            self.faulty.add(name)
            self.cluster.machines[name].is_disk_full = True

    def step_clock(self, name):
        """Only one clock is wrong at a time, since no node can tell that most clocks are."""
        for other in self.others(name):
            self.cluster.set_clock(other, 0.0)
        self.faulty.add(name)
        self.cluster.set_clock(name, self.rng.choice(CLOCK_ERRORS_S))
        logger.info("=== the clock of %s is %+.0f s off", name, self.cluster.scheduler.clocks[name].ahead_s)

    def boot_with_wrong_clock(self, name):
        self.cluster.kill(name)
        self.cluster.machines[name].is_disk_full = False
        self.step_clock(name)
        self.start_node(name)

    def repair(self, name):
        self.faulty.discard(name)
        self.cluster.heal(name)
        self.cluster.unfreeze(name)
        self.cluster.set_clock(name, 0.0)
        self.cluster.machines[name].is_disk_full = False
        if name not in self.cluster.processes:
            self.start_node(name)
