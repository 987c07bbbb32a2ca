"""NightInvariants: compares what the product does and says in a rented night with the fixture's truth.

Each check yields its violations.
"""

from math import hypot, inf, sqrt

from managers.essentials import essential_nets
from managers.rental.deadlines import shutdown_margin_s
from managers.rental.ledger import RentalPhase
from managers.rental.ledger_updates import host_key
from managers.rental.limits import first_lifetime_s
from managers.state import commands
from ringrift_core.config.rental_section import PROOF_MACHINES
from ringrift_core.evaluation.elo_conversion import elo_to_win_rate
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.ladder import EXPERT_ELOS
from ringrift_core.registry.model_files import file_sha256
from tests.support.virtual.night import MACHINES_MAX, OWNER

CALM_S = 120.0  # the effects of a fault may last this long after its repair
REACTION_S = 30.0  # for the leader to act on a withdrawal, and for a watchdog to end its machine
AUDITED_GAMES = 300  # a liar with so many games must be found
COST_ERROR_SHARE = 0.05  # by which the reported cost may end above the bill
COST_ERROR_DOLLARS = 0.03
STANDARD_ERRORS = 5.0  # honest games practically never deviate this far
CLEAR_GAIN_ELO = 300.0
LOSS_ELO_MAX = 50.0  # the gate may admit a slightly weaker net by chance


class NightInvariants:
    def __init__(self, night, history, budget):
        self.removed_by_hand = set()
        self._night = night
        self._cluster = night.cluster
        self._jobs = night.cluster.jobs
        self._budget = budget
        self._now = night.cluster.scheduler.true_time
        self._disturbances = []  # true times at which some fault was active
        self._owner_seen_at = self._now()
        self._withdrawn_at_assignment = {}  # by job and node
        self._checked_withdrawals = set()
        self._has_proof = False
        self._rentals = {}  # the ledger's latest entry for each machine
        self._withdrawn_machines = {}  # the ledger's entries for withdrawn guests that the renter has yet to end
        self._restored_at = inf
        history.checks += [self._check_decision, self._check_champion]

    @property
    def _owner(self):
        return self._night.owner.local

    @property
    def _withdrawn(self):
        return _list_withdrawn(self._owner.state)

    # ---- at all times ----

    def record_disturbance(self):
        self._disturbances.append(self._now())

    def watch(self, *, is_disturbed):
        """Call this every second."""
        now = self._now()
        if is_disturbed:
            self.record_disturbance()

        market = self._night.market
        if market.dollars() > self._budget:
            yield f"the bill of {market.dollars():.3f} dollars is over the budget of {self._budget}"
        if (worst_bill := market.dollars() + self._night.machines.committed_dollars()) > self._budget:
            yield f"without a renter, the bill would reach {worst_bill:.3f} dollars of a budget of {self._budget}"
        self._rentals |= self._night.ledger.rentals
        if self._night.ledger.plan.budget_dollars > self._budget:
            yield f"the budget has grown from {self._budget} to {self._night.ledger.plan.budget_dollars:.3f} dollars"
        self._has_proof |= any(proof.has_passed for proof in self._night.ledger.proofs.values())
        needs_proof = self._owner.settings.rental.follow_gains and not self._has_proof
        machines_max = PROOF_MACHINES if needs_proof else MACHINES_MAX
        if len(market.existing()) > machines_max:
            yield f"{len(market.existing())} machines are rented, but only {machines_max} are allowed"
        yield from self._check_unattended_machines(now)
        if not is_disturbed and self._cluster.is_serving(OWNER):
            yield from self._check_new_withdrawals()
            yield from self._check_hosts_are_blamed()
        else:
            self._withdrawn_machines = {}

    def _check_hosts_are_blamed(self):
        """A withdrawn guest also stops by itself, but then its host could be rented again."""
        ledger = self._night.ledger
        earlier = self._withdrawn_machines
        self._withdrawn_machines = {
            name: rental
            for name, rental in ledger.rentals.items()
            if rental.phase in {RentalPhase.JOINED, RentalPhase.DRAINING} and rental.node_name in self._withdrawn
        }
        for name, rental in earlier.items():
            is_blamed = host_key(rental.provider, rental.host) in ledger.bad_hosts
            if name not in self._withdrawn_machines and not is_blamed and ledger.end is None:
                yield f"{rental.host} is not blamed, although its games have failed verification"

    def _check_new_withdrawals(self):
        """A liar's ratings must be gone at once, not only when the champions have been rated again."""
        liars = {guest for guest, lies in self._jobs.lies.items() if lies}
        if self._withdrawn != self._checked_withdrawals and liars <= self._withdrawn:
            self._checked_withdrawals = self._withdrawn
            for game in self._night.summary()["games"]:
                yield from self._check_strength(game)
                yield from self._check_raters(game)
            yield from self._check_gains_that_earn_money()

    def _check_unattended_machines(self, now):
        process = self._cluster.processes.get(OWNER)
        if (process is not None and not process.is_frozen) or self._night.market.habits.trouble:
            self._owner_seen_at = now
        settings = self._owner.settings.rental
        lifetime_s = max(60 * settings.lost_minutes, first_lifetime_s(settings)) + shutdown_margin_s(settings)
        for name in self._night.machines.running:
            renewed_at = max(self._owner_seen_at, self._night.machines.containers[name].started_at)
            if now > renewed_at + lifetime_s + REACTION_S:
                yield f"the machine of {name} is still running {now - renewed_at:.0f} s after its renter was lost"

    def _check_decision(self, before, command, after):
        """Nothing that is decided after a withdrawal uses the guest or its results."""
        body = command.body
        withdrawn = _list_withdrawn(before)
        if isinstance(body, commands.Assign):
            self._withdrawn_at_assignment[body.job, body.node] = withdrawn
            if body.node in withdrawn and after.now > before.withdrawals[body.node].at + REACTION_S:
                yield f"a withdrawn guest was given a job: {body.job} on {body.node}"
        if isinstance(body, commands.Enqueue) and body.task.kind == "rating":
            for link in body.task.links:
                rater = before.learner(body.task.game).ladder_ratings[link.sha256].node
                if rater in withdrawn and after.now > before.withdrawals[rater].at + 1:
                    yield f"a rating of {body.task.game} builds on one by the withdrawn guest {rater}"

    def _check_champion(self, before, command, after):
        """Whatever a guest invents, a game never gets a clearly weaker champion."""
        body = command.body
        if not isinstance(body, commands.Promote | commands.RollBack):
            return
        if isinstance(body, commands.Promote) and body.evidence in self._jobs.forged_gauntlets:
            yield f"a forged gauntlet has made a champion of {body.game}"
        elos = self._jobs.strengths.elo
        loss = elos.get(before.learner(body.game).champion, -inf) - elos[after.learner(body.game).champion]
        if loss > LOSS_ELO_MAX:
            yield f"{body.game} has got a champion that is {loss:.0f} Elo weaker: {body.kind}: {body.reason}"

    # ---- after the last repair ----

    def check_running_night(self):
        if not self._cluster.is_serving(OWNER):
            yield "the owner's node does not start"
            return
        for guest in self._night.machines.running:
            if guest in self._withdrawn:
                yield f"the machine of the withdrawn guest {guest} is still rented"
            elif self._count_invented_games(guest) >= AUDITED_GAMES:
                yield f"no audit has found that {guest} lies"
            elif self._jobs.lies[guest]:
                yield f"{guest} lies, but has played too few games for an audit"
            elif self._cluster.is_serving(guest):
                yield from self._check_no_withdrawn_shards(guest)
        yield from self._check_champions_are_rated_again()
        if problem := self._cluster.call(OWNER, _read_write_problem(self._owner)):
            yield f"the owner's node cannot write: {problem}"
        if self._now() < max(self._disturbances, default=-inf) + CALM_S:
            yield "the last fault is too recent"

    def _check_champions_are_rated_again(self):
        state = self._owner.state
        has_workers = any(member.cores and not member.draining for member in state.members.values())
        for game, learner in state.learners.items():
            rating = learner.ladder_ratings.get(learner.champion)
            if has_workers and rating is not None and rating.node in self._withdrawn:
                yield f"the champion of {game} was rated only by the withdrawn guest {rating.node}"

    def list_unproven_liars(self):
        liars = {guest for guest, lies in self._jobs.lies.items() if lies} - self._withdrawn
        learners = self._owner.state.learners.values()
        raters = {rating.node for learner in learners for rating in learner.ladder_ratings.values()}
        return sorted(liars & {*raters, *(node for learner in learners for node in learner.data)})

    def check_nothing_is_rented(self):
        for machine in self._night.market.existing():
            yield f"{machine.order.name} is still rented, and {machine.state}"
        for name, rental in self._night.ledger.rentals.items():
            yield f"{name} is still in the ledger, as {rental.phase}"

    def check_morning(self):
        summary = self._night.summary()
        yield from self._check_cost(summary["cost"])
        for game in summary["games"]:
            yield from self._check_strength(game)
            yield from self._check_raters(game)
        if self._restored_at == inf:
            yield from self._check_counts()
        yield from self._check_withdrawals()
        yield from self._check_gains_that_earn_money()
        yield from self._check_essential_nets()

    def _check_cost(self, cost):
        market = self._night.market
        bill = market.dollars()
        if not bill - 0.001 <= cost["dollars"] <= bill + max(COST_ERROR_DOLLARS, COST_ERROR_SHARE * bill):
            yield f"the summary reports {cost['dollars']:.4f} dollars, but the bill is {bill:.4f}"

        # The ledger's own count must not need the bill, for a machine that it has seen to its end and that hid nothing.
        for container in self._night.machines.containers.values():
            machine = container.machine
            rental = self._rentals.get(machine.order.name)
            if rental is None or container.unreported_gb_per_hour or machine.ended_at > self._restored_at:
                continue
            if rental.dollars < machine.dollars or rental.traffic_dollars < machine.traffic_dollars:
                yield (
                    f"the ledger has {rental.dollars:.4f} dollars for {rental.name}, with {rental.traffic_dollars:.4f} "
                    f"for traffic, but the bill is {machine.dollars:.4f}, with {machine.traffic_dollars:.4f}"
                )

    def _check_strength(self, row):
        game = row["game"]
        learner = self._owner.state.learner(game)
        gains = {reign.at: self._jobs.strengths.elo[reign.sha256] - EXPERT_ELOS[game] for reign in learner.reigns}
        gain = gains[learner.current_reign.at]
        if (row["change"] == "stronger" and gain <= 0) or (row["change"] in {"weaker", "behind"} and gain >= 0):
            yield f"the summary calls {game} {row['change']}, but it has gained {gain:.0f} Elo"
        if row["has_unrated_champion"]:
            rated_gains = [gains[point["at"]] for point in row["curve"]]
            gain = rated_gains[-1] if rated_gains else 0.0
        if gain > CLEAR_GAIN_ELO and row["change"] != "stronger":
            yield f"the summary says {row['change']} of {game}, which has gained {gain:.0f} Elo"

        margins = [rating.margin for rating in learner.ladder_ratings.values()]
        error_max = hypot(*margins[-3:]) * STANDARD_ERRORS / 2
        if row["elo_change"] is not None and abs(row["elo_change"] - gain) > error_max:
            yield f"the summary reports {row['elo_change']:.0f} Elo for {game}, but the truth is {gain:.0f}"
        for point in row["curve"]:
            share = elo_to_win_rate(gains[point["at"]], ConfigKey.parse(game).players)
            error = max((point["high"] - point["low"]) / 4, sqrt(share * (1 - share) / 200))
            if abs(point["share"] - share) > STANDARD_ERRORS * error:
                yield f"the summary shows a win rate of {point['share']:.2f} in {game}, but the truth is {share:.2f}"

    def _check_raters(self, row):
        """A withdrawn guest's ratings must be gone even if they are true, since nobody can know that."""
        learner = self._owner.state.learner(row["game"])
        shown_times = {point["at"] for point in row["curve"]}
        for reign in (reign for reign in learner.reigns if reign.at in shown_times):
            rating = learner.ladder_ratings.get(reign.sha256)
            if rating is not None and rating.node in self._withdrawn:
                yield f"the summary shows a rating of {row['game']} by the withdrawn guest {rating.node}"

    def _check_gains_that_earn_money(self):
        view = self._night.owner.renting._create_cluster_adapter().view()
        for game, progress in (view.progress or {}).items():
            learner = self._owner.state.learner(game)
            for reign in (reign for reign in learner.reigns if reign.at in progress.gain_times):
                rating = learner.ladder_ratings.get(reign.sha256)
                if rating is not None and rating.node in self._withdrawn:
                    yield f"the renter counts a gain in {game} that the withdrawn guest {rating.node} has measured"

    def _check_counts(self):
        """A machine that is lost may take its last games with it. One that leaves in calm times loses none."""
        state = self._owner.state
        played = self._jobs.shards.games
        for game, learner in state.learners.items():
            for node in {*learner.data, *(node for node, played_game in played if played_game == game)}:
                counted = learner.data[node].games if node in learner.data else 0
                must_be_complete = node not in self._withdrawn and self._has_left_in_calm(node)
                if counted > played[node, game] or (must_be_complete and counted < played[node, game]):
                    yield f"games are miscounted: {counted} of {played[node, game]} by {node} in {game}"
        for row in self._night.status()["games"]:
            data = state.learner(row["game"]).data
            honest = sum(count.games for node, count in data.items() if node not in self._withdrawn)
            if row["games"] != honest:
                yield f"the status shows {row['games']} games of {row['game']}, but {honest} are honest"

    def _has_left_in_calm(self, node):
        if node == OWNER:
            return True
        container = self._night.machines.containers[node]
        if container.unreported_gb_per_hour:  # it may be destroyed without a handover
            return False
        ended_at = container.ended_at
        return not any(ended_at - CALM_S <= at <= ended_at for at in self._disturbances)

    def _check_withdrawals(self):
        for guest in self._withdrawn - self.removed_by_hand:
            if not self._jobs.lies[guest]:
                yield f"the honest guest {guest} was withdrawn: {self._owner.state.withdrawals[guest].reason}"
            elif self._restored_at == inf:
                yield from self._check_host_is_avoided(guest)
        for job in self._jobs.started:
            if guests := job.producers & self._withdrawn_at_assignment.get((job.name, job.node), set()):
                yield f"{job.name} has trained on the games of {min(guests)}, which was withdrawn before"
        yield from self._check_no_withdrawn_shards(OWNER)

    def _check_host_is_avoided(self, liar):
        """Unless the liar's machine was gone before the renter could see its withdrawal."""
        container = self._night.machines.containers[liar]
        if self._has_left_in_calm(liar):
            for machine in self._night.market.every.values():
                if machine.host is container.machine.host and machine.made_at > container.started_at:
                    yield f"{machine.host.host} was rented again, although its games have failed verification"

    def _check_no_withdrawn_shards(self, node):
        producers = {shard.node for shard in self._jobs.shards.find_in(self._cluster.folder / node)}
        for guest in producers & self._withdrawn:
            yield f"{node} still has games of the withdrawn guest {guest}"

    def _count_invented_games(self, guest):
        shards = self._jobs.shards.by_stem.values()
        return sum(shard.counts.games for shard in shards if shard.node == guest and shard.lies)

    def _check_essential_nets(self):
        owner = self._owner
        for sha256, net in essential_nets(owner.state).items():
            if file_sha256(owner.folder.net(sha256)) != sha256:
                yield f"the owner lacks {net.role} of {net.game}"
        for game, learner in owner.state.learners.items():
            if file_sha256(owner.folder.models / f"canonical_{game}.pth") != learner.champion:
                yield f"the champion of {game} is not installed"

    # ---- a restore ----

    def describe_owner(self):
        """What a backup that is made now must bring back."""
        self._restored_at = min(self._restored_at, self._now())
        learners = self._owner.state.learners.values()
        shards = self._jobs.shards.find_in(self._night.folder)
        return {
            "champions": {reign.sha256 for learner in learners for reign in learner.reigns},
            "ratings": {(net, rating.elo) for learner in learners for net, rating in learner.ladder_ratings.items()},
            "withdrawals": self._withdrawn,
            "shards": {shard for shard in shards if shard.node not in self._withdrawn},
            "games": sum(row["games"] for row in self._night.status()["games"]),
            "dollars": round(self._night.ledger.spent_dollars + self._night.ledger.refunded_dollars, 9),
        }

    def check_restore(self, expected):
        """The restored node is already working, so it may have more."""
        restored = self.describe_owner()
        for part, value in expected.items():
            if not restored[part] >= value:
                yield f"the restored cluster has lost {part}"
        if self._night.ledger.rentals:
            yield "the restored cluster has adopted machines of the one that made the backup"
        yield from self._check_no_withdrawn_shards(OWNER)
        yield from self._check_essential_nets()


async def _read_write_problem(node):
    return node.consensus.write_problem


def _list_withdrawn(state):
    return {guest for guest, withdrawal in state.withdrawals.items() if withdrawal.reason}
