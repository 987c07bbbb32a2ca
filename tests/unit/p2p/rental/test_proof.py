"""The proof that the first two machines must pass, with the real Renter in virtual time."""

import asyncio
from itertools import count

import pytest

from managers.rental.cluster_view import ClusterView, RentedNodeActivity
from managers.rental.ledger import Ledger, RentalEndCause, RentalPhase, machine_node_name
from managers.rental.proof.records import ProofStep, failed, passed
from managers.rental.provider import MachineLaunchSpec
from p2p.rental.renter import POLL_S, Renter
from p2p.rental.stopped_node import OfflineClusterStub
from p2p.transport.client.signed_calls import CallError
from ringrift_core.config.rental_section import MachineRequest, RentalSettings
from tests.clouds.account import Account
from tests.clouds.market import HOUR, Host, Market, StartBehavior
from tests.support.system.virtual_time import run_virtual

MACHINES = 5


class Rehearsal(OfflineClusterStub):
    """A cluster in which every step works, until a test changes one of the public attributes."""

    def __init__(self, providers=("vast",), gpus=1, **settings):
        self.now = 1e9
        self.job_results = {}  # by step; None: it hangs
        self.faulty_job_hosts = set()
        self.faulty_gpu_hosts = set()
        self.shutdown = dict.fromkeys(providers, "destroy")
        self.restarts = False
        self.peak_before_proof = 0
        self._numbers = count()

        machines = tuple(MachineRequest(provider=provider, gpus=gpus) for provider in providers)
        self.settings = RentalSettings(**{"machines": machines, "max_nodes": MACHINES, "budget_dollars": 50} | settings)
        self.accounts = {}
        for index, provider in enumerate(providers):
            hosts = [Host(f"h{number}", 0.4 + index / 10, gpus=gpus) for number in range(10)]
            self.accounts[provider] = Account(Market(hosts, lambda: self.now), ends=False)
            self.accounts[provider].name = provider
        self.market = self.accounts["vast"].market
        self.start(Ledger(cluster="0123abcd", node="a", plan=self.settings.plan))

    def start(self, ledger):
        def build_order(_request, name, token):
            return MachineLaunchSpec(name, "image", token)

        stored = Ledger.model_validate_json(ledger.model_dump_json())
        self.renter = Renter(
            self.settings, self.accounts, self, build_order, lambda _: asyncio.sleep(0), lambda: self.now, stored
        )

    @property
    def ledger(self):
        return self.renter.ledger

    @property
    def outcomes(self):
        return {result.step: result.outcome for result in self.ledger.proofs["vast"].results}

    def _running_machines(self):
        return {
            machine_node_name(machine.order.name): (account, machine)
            for account in self.accounts.values()
            for machine in account.market.computing()
        }

    def view(self):
        nodes = dict.fromkeys(self._running_machines(), RentedNodeActivity(is_heard=True, games=int(self.now)))
        return ClusterView(nodes, "selfplay")

    async def create_join_token(self, for_s, *, begins_rental=False):
        return f"guest.{next(self._numbers):08x}", "token"

    async def _run_check(self, node, step):
        if node not in self._running_machines():
            raise CallError(node, "no response")
        account, machine = self._running_machines()[node]
        if step is ProofStep.GPU:
            return failed(step, "incorrect results") if machine.host.host in self.faulty_gpu_hosts else passed(step, "")
        if step is not ProofStep.SHUTDOWN:
            is_faulty = machine.host.host in self.faulty_job_hosts
            return failed(step, "full disk") if is_faulty else self.job_results.get(step, passed(step, ""))
        match self.shutdown[account.name]:
            case "destroy":
                account.market.destroy(machine.machine_id)
            case "stop":
                account.market.stop(machine.machine_id)
            case "refused":
                return failed(step, "status 403")
        return passed(step, "accepted")

    def run(self, minutes, until=lambda: False):
        async def poll_repeatedly():
            for _ in range(int(60 * minutes / POLL_S)):
                self.now += POLL_S
                if self.restarts:
                    self.start(self.ledger)
                    await self.renter.scale_up()  # further orders need two checks in a row
                await self.renter.manage_machines()
                await self.renter.scale_up()
                await self.renter.drain()
                await self.renter.check_machines(self._run_check)
                if not any(proof.has_passed for proof in self.ledger.proofs.values()):
                    existing_count = sum(len(account.market.existing()) for account in self.accounts.values())
                    self.peak_before_proof = max(self.peak_before_proof, existing_count)
                if until() or (self.ledger.end and not self.ledger.rentals):
                    return

        run_virtual(poll_repeatedly())

    def assert_failure(self, text):
        self.run(120)
        assert self.ledger.end.cause is RentalEndCause.PROOF_FAILED
        assert text in self.ledger.end.reason
        assert self.peak_before_proof == 2
        assert self.market.existing() == []
        assert self.market.dollars() < 1

    def assert_growth(self):
        self.run(60, until=lambda: len(self.ledger.rentals) == MACHINES)
        assert (self.peak_before_proof, len(self.ledger.rentals), self.ledger.end) == (2, MACHINES, None)


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("shutdown", ["destroy", "stop"])
def test_the_fleet_grows_after_two_machines_have_passed_every_step(shutdown, restarts):
    cluster = Rehearsal()
    cluster.shutdown["vast"] = shutdown
    cluster.restarts = restarts
    cluster.assert_growth()
    assert cluster.outcomes == dict.fromkeys(ProofStep, "passed")
    assert len(cluster.market.every) - len(cluster.market.existing()) == 1


def test_machines_that_never_join_end_the_rental_until_a_user_resumes_it():
    cluster = Rehearsal()
    for host in cluster.market.hosts.values():
        host.start = StartBehavior.HANGS
    cluster.assert_failure("did not join the cluster: 4 machines failed")
    for host in cluster.market.hosts.values():
        host.start = StartBehavior.WELL
    cluster.start(cluster.ledger.with_renting_resumed())
    cluster.assert_growth()


def test_the_time_for_a_step_runs_only_once_a_machine_has_joined():
    cluster = Rehearsal(trial_minutes=10, start_minutes=20)
    for host in ("h0", "h1"):
        cluster.market.hosts[host].start = StartBehavior.HANGS
    cluster.assert_growth()
    assert cluster.ledger.bad_hosts.keys() == {"vast/h0", "vast/h1"}


def test_single_faulty_hosts_are_replaced():
    cluster = Rehearsal()
    cluster.market.hosts["h0"].start = StartBehavior.FAILS
    cluster.faulty_gpu_hosts = {"h1"}
    cluster.assert_growth()
    assert cluster.ledger.bad_hosts.keys() == {"vast/h0", "vast/h1"}
    assert cluster.outcomes["gpu"] == "passed"


def test_gpus_that_differ_from_the_cpu_end_the_rental():
    cluster = Rehearsal()
    cluster.faulty_gpu_hosts = set(cluster.market.hosts)
    cluster.assert_failure("did not pass the GPU check")


@pytest.mark.parametrize("step", [ProofStep.TRAINING, ProofStep.GAUNTLET])
@pytest.mark.parametrize("text", ["OSError: it crashed", "60 minutes"])
def test_a_job_that_fails_or_hangs_ends_the_rental_at_all_providers(step, text):
    cluster = Rehearsal(("vast", "runpod"))
    cluster.job_results[step] = failed(step, text) if "crashed" in text else None
    cluster.assert_failure(text)
    assert f"did not finish a {step}" in cluster.ledger.end.reason
    assert not cluster.accounts["runpod"].market.every


def test_a_job_that_fails_on_one_host_is_run_on_another():
    cluster = Rehearsal()
    cluster.faulty_job_hosts = {"h0"}
    cluster.market.hosts["h1"].start = StartBehavior.HANGS
    cluster.assert_growth()
    assert "vast/h0" in cluster.ledger.bad_hosts


def test_the_proof_waits_for_no_job_of_the_cluster():
    cluster = Rehearsal(trial_minutes=3)
    cluster.assert_growth()


@pytest.mark.parametrize(("shutdown", "text"), [("refused", "status 403"), ("ignored", "had not confirmed")])
def test_a_shutdown_counts_only_if_the_list_confirms_it(shutdown, text):
    cluster = Rehearsal()
    cluster.shutdown["vast"] = shutdown
    cluster.assert_failure(text)


@pytest.mark.parametrize("works", [True, False])
def test_a_stop_time_that_works_stands_in_for_a_shutdown_that_is_refused(works):
    cluster = Rehearsal()
    cluster.shutdown["vast"] = "refused"
    cluster.accounts["vast"]._ends = True
    if works:
        cluster.assert_growth()
        assert "stopped it at its stop time" in cluster.ledger.proofs["vast"].results[-1].detail
    else:
        cluster.market.schedule_shutdown = lambda *_: None
        cluster.assert_failure("status 403, and its stop time has passed")


def test_ending_all_does_not_wait_for_a_machine_to_shut_itself_down():
    cluster = Rehearsal()
    cluster.shutdown["vast"] = "ignored"
    cluster.run(30, until=lambda: any(rental.phase is RentalPhase.ENDING for rental in cluster.ledger.rentals.values()))
    cluster.start(cluster.ledger.model_copy(update={"end_all_at": cluster.now}))
    cluster.run(0.5)
    assert cluster.market.existing() == []


def test_steps_that_do_not_apply_are_skipped():
    cluster = Rehearsal(gpus=0)
    cluster.assert_growth()
    assert cluster.outcomes == dict.fromkeys(ProofStep, "passed") | {"gpu": "skipped"}


def test_a_single_machine_is_replaced_after_its_shutdown():
    cluster = Rehearsal(max_nodes=1)
    cluster.run(20)
    assert cluster.ledger.proofs["vast"].has_passed
    assert (cluster.peak_before_proof, len(cluster.market.every), len(cluster.market.existing())) == (1, 2, 1)


def test_another_provider_takes_over_from_one_that_failed_and_is_proven_too():
    cluster = Rehearsal(("vast", "runpod"))
    cluster.shutdown["vast"] = "refused"
    cluster.assert_growth()
    assert cluster.market.existing() == []
    assert cluster.ledger.proofs["runpod"].has_passed


def test_a_second_provider_without_offers_does_not_keep_a_failed_rental_open():
    cluster = Rehearsal(("vast", "runpod"))
    cluster.shutdown["vast"] = "refused"
    cluster.accounts["runpod"].market.hosts.clear()
    cluster.assert_failure("status 403")


def test_a_fleet_that_was_working_without_a_proof_is_left_alone():
    cluster = Rehearsal(follow_gains=False)
    cluster.run(10)
    assert (cluster.peak_before_proof, cluster.ledger.proofs) == (MACHINES, {})
    cluster.settings = cluster.settings.model_copy(update={"follow_gains": True})
    cluster.start(cluster.ledger)
    cluster.run(5)
    assert set(cluster.outcomes.values()) == {"skipped"}
    assert len(cluster.market.every) == len(cluster.market.existing()) == MACHINES


def test_a_sleep_of_the_owner_does_not_use_up_the_time_of_a_step():
    cluster = Rehearsal()
    cluster.job_results["training"] = None
    cluster.run(10)
    cluster.now += 2 * HOUR
    cluster.run(5)
    assert "training" in cluster.ledger.proofs["vast"].pending_steps


@pytest.mark.parametrize(("pause_s", "first_orders"), [(600, MACHINES), (2 * HOUR, 2)])
def test_a_trial_ends_after_the_proof_which_holds_for_an_hour(pause_s, first_orders):
    cluster = Rehearsal()
    cluster.start(cluster.ledger.model_copy(update={"is_trial": True}))
    cluster.run(30)
    assert cluster.ledger.end.cause is RentalEndCause.TRIAL_FINISHED
    assert (len(cluster.market.every), cluster.market.existing()) == (2, [])
    cluster.now += pause_s
    cluster.start(cluster.ledger.with_renting_resumed())
    cluster.run(1)
    assert len(cluster.market.existing()) == first_orders
