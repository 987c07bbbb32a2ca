"""How a simulated cluster verifies guests: the shipped audit schedule and tests, with measured statistics."""

from math import ceil
from typing import TYPE_CHECKING

import numpy as np

from managers.audit.schedule import AuditAssignment, AuditResult, AuditSchedule
from managers.audit.time_budget import new_verification_budget, verification_time_limit_s
from managers.deciders.learning.promotion_controller import PromotionBlocker
from managers.deciders.scheduling.job_resources import MATCH_THREADS_MAX
from managers.jobs.spec_builder import GPU_PACK_S
from managers.machine.gpu_rates import CORE_SEARCH, core_position_s, evaluations_per_sample
from managers.promotion.gauntlet_verifier import VERIFYING
from managers.state.records.learners import Learner, NetRecord
from managers.state.records.tasks import GauntletOutcome, GauntletTask
from p2p.exchange.audits.auditor import SCREENED_SHARDS_MIN
from ringrift_core.audit import gauntlet
from ringrift_core.audit.cheat_detection import AuditCounts, CheatingTest
from ringrift_core.selfplay.spool import PACK_S
from ringrift_core.training.stages import TRAINED
from tests.sim.cluster.machine_speeds import relative_game_cost
from tests.sim.cluster.shards import Shard

if TYPE_CHECKING:
    from tests.sim.cluster.fake_node import FakeNode
    from tests.sim.cluster.simulator import ClusterSim

# Measured on hex8_2p at 16 simulations: games per CPU second, if all are replayed and a sixteenth is searched again
VERIFIED_PER_S = {"nano": 206, "micro": 70, "small": 13.5, "base": 4.4, "large": 1.7, "huge": 0.9}
VERIFIED_PER_S["2x32"] = VERIFIED_PER_S["nano"]  # not measured, and no slower
SEARCHED_ONE_IN, MEASURED_SIMS = 16, 16
# Measured on 768 samples: how often the recorded targets, values and moves were (nearer, farther) than a second search
MEASURED_ROWS, ROWS_PER_GAME = 768, 6
COMPARED = {
    "": ((76, 70), (5, 4), (128, 119)),
    "random": ((47, 66), (12, 12), (70, 399)),
    "targets": ((25, 442), (2, 167), (116, 233)),
}
ODDS = {
    fault: np.array([(near, far, MEASURED_ROWS - near - far) for near, far in counts]) / MEASURED_ROWS
    for fault, counts in COMPARED.items()
}
FAULTS = ("random", "targets", "winners")
AUDITED_SHARE = 12 / 60  # of the searches of a game that its audit costs
POLL_S, READING_S, EVIDENCE_START_S = 5.0, 1.0, 20.0
BATCH_GAMES = 32  # after which an auditor may stop


class Verification:
    """Audits, the verification of unaudited guests, and that of gauntlets."""

    def __init__(self, sim: "ClusterSim") -> None:
        self._sim = sim
        self._rng = np.random.default_rng([sim.plan.seed, 2])
        self._schedule = AuditSchedule(self._rng)
        self.withdrawn: dict[str, float] = {}  # guests, and since when in unix seconds
        self._reader_free_t = 0.0
        self._budget, self._is_verifying = new_verification_budget(), False
        self._gauntlets: dict[tuple[str, str], tuple[GauntletTask, GauntletOutcome]] = {}  # the newest of each verdict
        self._unverified: set[str] = set()
        sim.every(POLL_S * sim.plan.coarseness, self._verify_next_gauntlet)
        sim.every(POLL_S * sim.plan.coarseness, self._start_audits)

    def verify_first(self, shard: Shard) -> None:
        """Queue a shard for the owner's one reader thread; it counts only afterwards."""
        sim, shard.is_usable = self._sim, False
        cpu_s = shard.games * self._cpu_s_per_game(shard.game, shard.net, shard.sims) / SEARCHED_ONE_IN
        self._reader_free_t = max(self._reader_free_t, sim.t) + cpu_s

        def finish() -> None:
            sim.load.modelled_s["verifying games"] += cpu_s
            shard.is_usable = True
            sim.nodes[shard.maker].announce(shard)

        sim.after(self._reader_free_t - sim.t, finish)

    def verify_gauntlet(self, task: GauntletTask, outcome: GauntletOutcome) -> None:
        """Queue a guest's gauntlet for the owner's evidence job."""
        self._unverified.add(outcome.result)
        self._gauntlets[task.game, outcome.verdict] = task, outcome

    def find_promotion_blocker(self, _learner: Learner, net: NetRecord) -> PromotionBlocker | None:
        """Why a net that has passed cannot be promoted yet."""
        return VERIFYING if net.gauntlet in self._unverified else None

    def _verify_next_gauntlet(self) -> None:
        sim = self._sim
        if self._is_verifying or not self._gauntlets or not self._budget.fill_fraction(sim.t):
            return
        task, outcome = self._gauntlets.pop(next(iter(self._gauntlets)))
        games = sum(max(gauntlet.GAMES_MIN, gauntlet.AUDITED_SHARE * row.games) for row in outcome.rows)
        search_s = games * self._cpu_s_per_game(task.game, task.candidate, task.form.sims) / AUDITED_SHARE
        cpu_s = EVIDENCE_START_S + min(search_s, verification_time_limit_s(len(sim.settings.games)))

        def finish() -> None:
            sim.load.modelled_s["verifying gauntlets"] += cpu_s
            self._budget.spend(cpu_s, sim.t)
            self._unverified.discard(outcome.result)
            self._is_verifying = False

        self._is_verifying = True
        sim.after(cpu_s, finish)

    def _cpu_s_per_game(self, game: str, net: str, sims: float) -> float:
        """What auditing one game costs a CPU thread."""
        games_per_s = VERIFIED_PER_S[self._sim.world.net_size(net)] / relative_game_cost(game)
        return SEARCHED_ONE_IN * max(1.0, sims / MEASURED_SIMS) / games_per_s

    def _start_audits(self) -> None:
        sim, living = self._sim, self._sim.living
        if not living.audited:
            return
        audited = frozenset(living.audited & sim.state.members.keys()).difference(self.withdrawn)
        with sim.load.measure("AUDITS", POLL_S):
            audits = self._schedule.start_due_audits(sim.state, living.nodes, audited, sim.now())
        sim.load.calls += len(audits)
        for audit in audits:
            result, took_s = self._run(audit, sim.nodes[audit.auditor], sim.nodes[audit.request.guest])
            sim.after(took_s, lambda audit=audit, result=result: self._finish(audit, result))

    def _finish(self, audit: AuditAssignment, result: AuditResult) -> None:
        if self._schedule.record_result(audit, result, self._sim.now()):
            self.withdrawn[audit.request.guest] = self._sim.now()

    def _run(self, audit: AuditAssignment, auditor: "FakeNode", guest: "FakeNode") -> tuple[AuditResult, float]:
        """The result of an audit, and its duration."""
        sim, request = self._sim, audit.request
        if not (auditor.reachable and guest.reachable):
            return AuditResult(error="no response"), request.time_limit_s
        # One record stands for the shards of several intervals, so the latest one is always among the new ones.
        shards = guest.list_shards(request.after) or guest.list_shards(sim.now() - PACK_S * sim.plan.coarseness)
        wanted = min(request.games_max, ceil(request.share * sum(shard.games for shard in shards)))
        if not request.is_confirmation:
            self._rng.shuffle(shards)
        counts, rows, took_s = np.zeros((3, 3), int), 0, READING_S
        for shard in shards:
            if wanted <= 0:
                break
            file_bytes = shard.size_bytes / max(shard.files, shard.played_s / GPU_PACK_S)
            guest.link.send(auditor.link, sim.t, SCREENED_SHARDS_MIN * file_bytes, "audits")
            if shard.fault == "winners":
                return AuditResult(invalid="it does not replay"), took_s
            sim.nets.fetch(auditor, shard.game, shard.net)
            left = shard.games
            batch = min(BATCH_GAMES, ceil(request.time_limit_s / 4 / self._audit_s(auditor, shard)))
            while games := min(batch, wanted, left):
                counts += self._rng.multinomial(ROWS_PER_GAME * games, ODDS[shard.fault])
                rows, left, wanted = rows + ROWS_PER_GAME * games, left - games, wanted - games
                took_s += self._search(auditor, shard, games)
                if wanted and (took_s > request.time_limit_s or CheatingTest().find_violation(_compare(counts, rows))):
                    wanted = 0
        return AuditResult(compared=_compare(counts, rows)), took_s

    def _audit_s(self, auditor: "FakeNode", shard: Shard) -> float:
        """The time to search the last samples of one game twice. That threads speed up the net linearly is assumed."""
        positions = 2 * ROWS_PER_GAME * evaluations_per_sample(shard.game) * shard.sims / TRAINED.sims
        threads = max(1, min(auditor.cores // 2, MATCH_THREADS_MAX)) if auditor.is_guest and auditor.gpus else 1
        net_s = core_position_s(shard.game, self._sim.world.net_size(shard.net)) - CORE_SEARCH.value
        return max(1.0, positions) * (CORE_SEARCH.value + net_s / threads)

    def _search(self, auditor: "FakeNode", shard: Shard, games: int) -> float:
        """Search some games again on a core, and return the time that it takes."""
        cpu_s = games * self._audit_s(auditor, shard)
        if auditor is self._sim.owner:
            self._sim.load.modelled_s["auditing"] += cpu_s
        return cpu_s


def _compare(counts: np.ndarray, rows: int) -> AuditCounts:
    targets, values, choices = counts[:, :2].tolist()
    return AuditCounts(targets=targets, values=values, choices=choices, rows=rows)
