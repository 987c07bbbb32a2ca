"""NightSchedule: faults during a rented night, and then the morning, when night_invariants.py must hold."""

import logging
import time
from collections import Counter
from dataclasses import replace

from managers.rental.limits import budget_runway_s
from managers.rental.traffic_costs import UNREPORTED_GB_PER_HOUR
from ringrift_core.units import GB
from tests.clouds.market import CallFault
from tests.sim.cluster.learning_curves import LearningCurve
from tests.support.nodes.process_cluster import COMPUTES
from tests.support.virtual.cluster import OUTSIDE
from tests.support.virtual.fake_shards import Lie
from tests.support.virtual.machines import FREE_BYTES
from tests.support.virtual.night import OWNER, RentedNight
from tests.support.virtual.rental import API_KEY
from tests.virtual.schedules.night_invariants import NightInvariants
from tests.virtual.schedules.schedule import Schedule, require_none

FAULTS = {
    "crash": 2, "restart": 1, "pause": 1, "suspend": 1, "isolate": 1, "cut_link": 1, "fill_disk": 1,
    "run_out_of_space": 1, "step_clock": 1, "boot_with_wrong_clock": 1,
    "lose_key": 1, "fail_provider_calls": 1, "lose_machine": 1, "lie": 3, "withdraw": 1,
    "crash_after_order": 2, "lose_order_response": 1, "crash_near_the_end": 1,
    "boot_owner_with_wrong_clock": 2, "hide_traffic": 2,
}  # fmt: skip
TUNNEL_FAULTS = {"change_network": 2, "change_mapped_port": 1}  # the owners of odd seeds are behind NAT
OTHER_ACTIONS = {"repair": 9}
GAPS_S = {1.0: 20, 10.0: 35, 30.0: 35, 90.0: 8, 240.0: 2}  # weights; up to more than `rental.lost_minutes`
FAULTS_S = 540.0
RESTORE_SHARE = 0.2
BACKUP_ATTEMPTS = 3
AIM_S = 120.0  # the longest wait for the moment of a fault
HEALING_S = 420.0  # for the invariants to hold after the last repair; audits take some minutes
SMALL_BUDGET_DOLLARS = (0.25, 0.45)  # runs out within the night
HIDDEN_GB_PER_HOUR = 300.0  # with a large budget; a small one gets what its reserve is documented to cover
# With all twelve games, the first net is tested only after seven minutes without a fault.
GAMES = ("profile=improve", "games=[hex8_2p, square8_3p, square8_4p]")
VERDICT_S = 300.0  # the longest wait for the first verdict on a trained net
NO_VERDICT = "no verdict"

logger = logging.getLogger(__name__)


def gain_except_with_four_players(net):
    """Games with four players get a little worse, so that the summary must also say where nothing was gained."""
    return -60.0 if net.game.endswith("4p") else 400 * net.millions**0.5


class NightSchedule(Schedule):
    def __init__(self, cluster, seed):
        is_behind_nat = seed % 2 == 1
        super().__init__(cluster, seed, FAULTS | TUNNEL_FAULTS if is_behind_nat else FAULTS, OTHER_ACTIONS)
        rng = self.rng
        curve = LearningCurve(gain_except_with_four_players)
        has_stop_times = rng.random() < 0.3
        self.night = RentedNight(cluster, curve, seed, has_stop_times=has_stop_times, is_behind_nat=is_behind_nat)
        self.budget = 50 if rng.random() < 0.5 else round(rng.uniform(*SMALL_BUDGET_DOLLARS), 2)
        self.settings = (
            rng.choice((COMPUTES, "node.disable_local_tasks=true")),
            f"rental.follow_gains={rng.choice(('true', 'false'))}",
            f"rental.lost_minutes={rng.choice((3, 30))}",
        )
        self.invariants = NightInvariants(self.night, self.history, self.budget)
        self._environment = API_KEY
        self._drawn = Counter()  # the actions

    @property
    def names(self):
        return [OWNER, *self.night.machines.running]

    def run(self):
        """Returns a line about what has happened."""
        logger.info("=== --budget %s, %s, %s", self.budget, self.settings, sorted(self.actions))
        self.start_node(OWNER)
        self.cluster.wait(lambda: self.has_started(OWNER))
        if self._has_small_budget:  # it would be gone before any net is tested
            self.run_until(self._count_verdicts, VERDICT_S)
        faults_end = time.monotonic() + FAULTS_S
        while time.monotonic() < faults_end:
            self.step(GAPS_S)
        if self.rng.random() < RESTORE_SHARE:  # last, because a restored cluster rents nothing without a new budget
            logger.info("=== the owner's disk is lost while machines are rented")
            self._drawn["restore"] += 1
            self._recover_owner()
            self._wait_for_verdict()
            self.sleep(20)
            self._back_up_and_restore()
        self.heal_and_check()
        return self._describe()

    def draw(self, weights):
        choice = super().draw(weights)
        if weights is self.actions and choice in {*FAULTS, *TUNNEL_FAULTS}:
            self._drawn[choice] += 1
        return choice

    @property
    def _has_small_budget(self):
        return self.budget <= max(SMALL_BUDGET_DOLLARS)

    def _count_verdicts(self):
        """The games in which a net that was trained tonight has been tested and rated."""
        learners = self.local(OWNER).state.learners.values()
        return sum(any(learner.nets[net].job for net in learner.ladder_ratings) for learner in learners)

    def _wait_for_verdict(self):
        """Faults may have kept the night from doing anything, and then its checks would prove little."""
        self.run_until(lambda: self.has_started(OWNER) and self._count_verdicts(), VERDICT_S)

    def _describe(self):
        nets = [net for learner in self.local(OWNER).state.learners.values() for net in learner.nets.values()]
        tested_count = sum(net.gauntlet is not None for net in nets)
        verdicts = f"verdicts in {count} games" if (count := self._count_verdicts()) else NO_VERDICT
        faults = ", ".join(f"{count} {fault}" for fault, count in sorted(self._drawn.items()))
        summary = self.night.summary()
        return (
            f"{len(self.night.market.every)} machines, {tested_count} nets tested, {verdicts}; budget {self.budget}, "
            f"bill {self.night.market.dollars():.3f}, reported {summary['cost']['dollars']:.3f}; {faults}. "
            f"{summary['strength']['text']}"
        )

    def heal_and_check(self, limit_s=HEALING_S):
        """The morning: repair everything, end the rental, read the summary, and restore a backup."""
        logger.info("=== morning")
        for name in self.names:
            self.repair(name)
        self._wait_for_verdict()
        self.wait_for_invariants(self.invariants.check_running_night, limit_s, 10.0)

        # The owner removes a liar whose machine was gone before an audit could find it.
        for guest in self.invariants.list_unproven_liars():
            self._withdraw_by_hand(guest)
        self.night.request("POST", "/admin/budget", {"max_nodes": 0})
        self.wait_for_invariants(self.invariants.check_nothing_is_rented, limit_s, 10.0)
        self.cluster.jobs.faults |= dict.fromkeys(("selfplay", "training"), "hang")
        self.wait_for_invariants(self.invariants.check_morning, limit_s, 10.0)
        self._back_up_and_restore()

    def start_node(self, name):
        if name == OWNER:
            ahead_s = self.cluster.scheduler.clocks[OWNER].ahead_s
            self.history.sole_voter_ahead_s = max(self.history.sole_voter_ahead_s, ahead_s)
            self.night.rent(self.budget, *GAMES, *self.settings, environment=self._environment)
        else:
            self.night.machines.restart_node(name)

    def run_until(self, holds, limit_s):
        deadline = time.monotonic() + limit_s
        has_held = False
        while not has_held and time.monotonic() < deadline:
            has_held = self.night.sleep(min(1.0, deadline - time.monotonic()), holds)
            self.faulty &= {*self.names}
            require_none(self.invariants.watch(is_disturbed=bool(self.faulty)))
        return has_held

    def _recover_owner(self):
        self.repair(OWNER)
        self.run_until(lambda: self.has_started(OWNER), AIM_S)

    # ---- faults of nodes ----

    def isolate(self, name):
        super().isolate(name)
        if self.rng.random() < 0.5:
            self.cluster.partition([name], [OUTSIDE])

    def boot_owner_with_wrong_clock(self, _name):
        """Nobody contradicts the only voter, so a clock that was ahead moves the cluster's time for good."""
        self.boot_with_wrong_clock(OWNER)

    def run_out_of_space(self, name):
        """The disk still works, but retention deletes what it can."""
        self.cluster.machines[name].free_bytes = int((self.local(name).settings.node.disk_floor_gb + 1) * GB)

    def repair(self, name):
        if name == OWNER:
            self.night.machines.is_key_revoked = False
            self.night.market.habits = replace(self.night.market.habits, trouble=0.0)
            if self._environment != API_KEY and name in self.cluster.processes:
                self.cluster.kill(name)
            self._environment = API_KEY
        self.cluster.machines[name].free_bytes = FREE_BYTES
        super().repair(name)

    # ---- faults of tunnels ----

    def change_network(self, _name):
        self.faulty.add(OWNER)
        self.cluster.change_address(OWNER)

    def change_mapped_port(self, name):
        if name != OWNER:
            self.faulty.add(name)
            self.night.machines.restart_ssh_server(name)

    # ---- faults of the provider ----

    def lose_key(self, _name):
        self.faulty.add(OWNER)
        if self.rng.random() < 0.5 or not self.is_awake(OWNER):
            self.night.machines.is_key_revoked = True
        else:
            self._environment = {}
            self.restart(OWNER)

    def fail_provider_calls(self, _name):
        self.faulty.add(OWNER)
        self.night.market.habits = replace(self.night.market.habits, trouble=self.rng.choice((0.3, 1.0)))

    def lose_machine(self, _name):
        if machines := self.night.market.computing():
            self.invariants.record_disturbance()
            self.night.market.lose(self.rng.choice(machines).machine_id)

    def hide_traffic(self, _name):
        if names := self.night.machines.running:
            container = self.night.machines.containers[self.rng.choice(names)]
            container.unreported_gb_per_hour = UNREPORTED_GB_PER_HOUR if self._has_small_budget else HIDDEN_GB_PER_HOUR
            self.invariants.record_disturbance()

    def lose_order_response(self, _name):
        self.night.market.script("rent", self.rng.choice((CallFault.LOST, CallFault.HALF_MADE)))
        self._wait_for_order()

    def crash_after_order(self, _name):
        """The provider has made the machine, and its response is on the way."""
        if self._wait_for_order():
            self.crash(OWNER)

    def crash_near_the_end(self, _name):
        """The owner stays away until the machines have ended themselves."""
        if not self._has_small_budget:
            return
        self.repair(OWNER)
        if self.run_until(lambda: self.has_started(OWNER) and budget_runway_s(self.night.ledger) < 240, FAULTS_S):
            self.crash(OWNER)
            self.run_until(lambda: not self.night.machines.running, FAULTS_S)

    def _wait_for_order(self):
        """A guest loses its machine first, so that the renter replaces it."""
        self.repair(OWNER)
        self.lose_machine(None)
        ordered = len(self.night.market.every)
        return self.run_until(lambda: len(self.night.market.every) > ordered, AIM_S)

    # ---- faults of guests ----

    def lie(self, _name):
        """A guest begins to lie during a test. It is the only one, since two may get a good net rolled back."""
        jobs = self.cluster.jobs
        kind = self.rng.choice(("gauntlet", "rating"))

        def find_guest():
            nodes = (job.node.name for job in jobs.running if job.request.kind == kind)
            return next((name for name in nodes if name != OWNER), None)

        if not any(jobs.lies.values()) and self.run_until(find_guest, AIM_S):
            guest = find_guest()
            jobs.lies[guest] |= {self.rng.choice((Lie.MOVES, Lie.RULES)), self.rng.choice((Lie.WINS, Lie.LOSSES))}
            logger.info("=== %s invents %s", guest, sorted(jobs.lies[guest]))

    def withdraw(self, _name):
        self._recover_owner()
        if guests := [name for name in self.night.machines.running if name in self.local(OWNER).state.members]:
            self._withdraw_by_hand(self.rng.choice(guests))

    def _withdraw_by_hand(self, guest):
        self.invariants.removed_by_hand.add(guest)
        self.night.command("nodes", "remove", guest, "--with-results")

    # ---- the loss of the owner's disk ----

    def _back_up_and_restore(self):
        backup = self.cluster.folder / "backup"
        for attempts_left in reversed(range(BACKUP_ATTEMPTS)):
            expected = self.invariants.describe_owner()
            try:
                self.night.command("backup", backup)
                break
            except AssertionError as error:  # just after an order, or while a new champion is being fetched
                if not attempts_left or "try again in a minute" not in str(error):
                    raise
                self.sleep(60)
        self.cluster.destroy(OWNER)
        self.night.command("restore", backup)
        self.start_node(OWNER)
        self.run_until(lambda: self.has_started(OWNER), AIM_S)
        self.wait_for_invariants(lambda: self.invariants.check_restore(expected), AIM_S, 5.0)
        if self.night.market.existing():  # the restored cluster leaves them alone until its owner says otherwise
            self.night.request("POST", "/admin/budget", {"end_all": True})
