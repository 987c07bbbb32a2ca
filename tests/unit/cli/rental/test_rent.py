"""`ringrift-p2p rent` up to the start of its node, with a provider in this process."""

import asyncio
import json
import re
import socket
import time
from contextlib import nullcontext
from pathlib import Path
from unittest.mock import Mock

import pytest

from managers.machine.node_folder import NodeFolder
from managers.rental.cost_report import BudgetChangeRequest, CostReport, apply_budget_request, build_stored_cost_report
from managers.rental.ledger import AccountStatus, RentalEndCause
from managers.rental.ledger_storage import read_ledger, write_ledger
from managers.rental.proof.records import ProofStep, ProviderProof, passed
from managers.rental.provider import MachineLaunchSpec, ProviderError
from p2p.cli.node import main
from p2p.cli.rental import rent_trial
from p2p.cli.rental.rent import load_rental_settings, run_machine_renter_node
from p2p.cli.rental.rent_end_all import POLL_S
from p2p.cli.target_node import NodeTarget, call_node
from p2p.node.running import run_embedded_node
from p2p.transport.client.errors import NodeRefusal
from ringrift_core.config.loading import load_settings
from ringrift_core.errors import RingriftError
from tests.clouds.account import Account
from tests.clouds.market import Host, Market, MarketTimings
from tests.clouds.provider_server import KEY
from tests.support.system.cli_runner import run_cli
from tests.support.virtual.rental import UNUSED_URL
from tests.unit.cli.harness import URL, write_file
from tests.unit.managers.rental.ledger_harness import LedgerHarness

URLS = dict.fromkeys(("rental.vast_url", "rental.runpod_url", "rental.source"), UNUSED_URL)
PRIVATE = ("--advertise", "192.168.1.7:8770")  # only named; no node starts


class RentCommand:
    def __init__(self, folder):
        self.file = folder / "plan.yaml"
        self.data_dir = folder / "data"
        self.settings = {"node.host": "127.0.0.1", "node.port": 0, **URLS}
        self.started_with = None

    def __call__(self, *words):
        self.file.write_text(json.dumps(self.settings))
        return run_cli("rent", self.file, "--data-dir", self.data_dir, *words, command=main)

    def forecast(self, *words):
        return json.loads(self("--dry-run", "--json", "--budget", 50, *words).stdout)

    def record_start(self, loaded, **_):
        self.started_with = loaded.settings
        return 0


@pytest.fixture
def rent(tmp_path, monkeypatch):
    command = RentCommand(tmp_path)
    account = nullcontext(Account(Market([Host("good", 0.4), Host("two-cores", 0.1, cores=2)], time.time)))
    for module in ("p2p.rental.cost_forecast", "p2p.rental.service", "p2p.cli.rental.rent_preview"):
        monkeypatch.setattr(f"{module}.open_provider_client", lambda *_: account)
    monkeypatch.setattr("p2p.cli.rental.rent.run_machine_renter_node", command.record_start)
    monkeypatch.setenv("VAST_API_KEY", KEY)
    monkeypatch.delenv("RUNPOD_API_KEY", raising=False)
    monkeypatch.setenv("COLUMNS", "500")
    return command


def test_a_dry_run_names_the_games_skips_hosts_with_few_cores_and_writes_nothing(rent):
    forecast = rent.forecast()
    assert (len(forecast["games"]), forecast["blockers"], forecast["machines"]) == (12, [], 1)
    assert forecast["dollars_per_hour"] >= 0.4
    assert not rent.data_dir.exists()


def test_the_flag_replaces_the_files_budget_and_a_new_cluster_improves_the_bundled_nets(rent):
    rent.settings["rental.budget_dollars"] = 400
    assert "of the 50.00 dollars" in rent("--budget", "$50").stderr
    assert (rent.started_with.selfplay.bootstrap, rent.started_with.rental.mentioned) == ("expert", {})


@pytest.mark.parametrize("amount", ["0", "nan", "inf", "-5", "", "1,5", "5e3", "2000000"])
def test_an_invalid_amount_is_refused(rent, amount):
    assert (rent(f"--budget={amount}").returncode, rent.started_with) == (2, None)


def test_the_dry_run_lists_everything_that_stops_the_real_command(rent, monkeypatch):
    monkeypatch.delenv("VAST_API_KEY")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        rent.settings |= {"node.port": listener.getsockname()[1], "games": ["hex8_2p"], "paused_games": ["hex8_2p"]}
        blockers = rent.forecast(*PRIVATE)["blockers"]
        result = rent("--budget", 50, *PRIVATE)
    assert (result.returncode, rent.started_with) == (2, None)
    for remedy, blocker in zip(("VAST_API_KEY", "node.port", "paused_games"), blockers, strict=True):
        assert remedy in blocker
        assert blocker in result.stderr


def test_a_rejected_key_and_a_tiny_budget_are_refused(rent, monkeypatch):
    async def reject(_account):
        raise ProviderError("invalid key")

    monkeypatch.setattr(Account, "list_machines", reject)
    result = rent("--budget", 0.05)
    assert result.returncode == 2
    assert "invalid key" in result.stderr
    assert "no machine fits" in result.stderr


def test_a_restart_is_never_refused(rent):
    ledger = LedgerHarness().ledger.model_copy(update={"start_budget": 10.0, "past_dollars": 3.0})
    write_ledger(NodeFolder(rent.data_dir).rental, ledger)
    assert "7.00 dollars remain" in rent("--budget", 10, *PRIVATE).stderr
    assert rent.started_with is not None


def test_a_running_node_takes_the_budget_only_if_machines_can_join(rent, monkeypatch):
    rent.settings["node.disable_local_tasks"] = True
    monkeypatch.setattr("p2p.rental.renter.Renter.scale_up", lambda _: asyncio.sleep(0))

    async def run():
        settings = load_settings(overrides={**rent.settings, "node.data_dir": str(rent.data_dir)}).settings
        async with run_embedded_node(settings) as pipeline:
            refused = await asyncio.to_thread(rent, "--budget", 50)
            assert pipeline.node.settings.games == ("hex8_2p",)
            monkeypatch.setattr("p2p.rental.network.cluster_access.LiveClusterAdapter.find_join_problem", lambda _: "")
            accepted = await asyncio.to_thread(rent, "--budget", 50, "--json")
            return refused, accepted, pipeline.node.settings.games

    refused, accepted, games = asyncio.run(run())
    assert refused.returncode == 2
    assert "could reach" in refused.stderr
    assert len(games) == 12
    assert "games:     all 12\n" in accepted.stderr
    assert json.loads(accepted.stdout)["plan"]["budget_dollars"] == 50


@pytest.mark.parametrize("is_that_node", [True, False])
def test_a_command_without_the_token_uses_the_folder_of_the_node_that_asks_for_it(monkeypatch, is_that_node):
    config = {"settings": {"node": {"port": 1 if is_that_node else 2}}}
    through_socket = Mock(side_effect=[json.dumps(config), b"done"])
    monkeypatch.setattr("p2p.transport.client.unix_socket.SocketClient.request", through_socket)
    http = Mock(url="http://localhost:1", request=Mock(side_effect=NodeRefusal("no token", 401, data_dir="/data")))
    with nullcontext() if is_that_node else pytest.raises(NodeRefusal):
        assert call_node(NodeTarget(http), "/admin/budget", "POST", {}) == b"done"


def test_without_a_node_the_ledger_is_shown(tmp_path):
    assert run_cli("rent", "--data-dir", tmp_path, command=main).returncode == 3
    harness = LedgerHarness()
    harness.join("aa")
    write_ledger(NodeFolder(tmp_path).rental, harness.ledger)
    result = run_cli("rent", "--data-dir", tmp_path, command=main)
    assert result.returncode == 0
    assert result.stdout.startswith("no node is running; this is its ledger from ")
    assert "0.50 dollars per hour" in result.stderr
    assert "--end-all" in result.stderr


@pytest.mark.parametrize(("cause", "code"), [(RentalEndCause.TRIAL_FINISHED, 0), (RentalEndCause.PROOF_FAILED, 1)])
def test_a_trial_writes_a_report_without_secrets(rent, monkeypatch, cause, code):
    def run_node(_loaded, *, trial, **_):
        ledger = apply_budget_request(LedgerHarness().ledger, trial, time.time())
        assert (ledger.is_trial, ledger.unspent_dollars) == (True, 3)
        result = passed(ProofStep.JOIN, f"with {KEY} and rr1.{'x' * 40}")
        ledger = ledger.with_proof("vast", ProviderProof(results=(result,))).with_end(cause, "the reason", time.time())
        write_ledger(NodeFolder(rent.data_dir).rental, ledger)

    monkeypatch.setattr("p2p.cli.rental.rent.run_machine_renter_node", run_node)
    assert rent("--trial").returncode == code
    report = (rent.data_dir / "rental-trial.txt").read_text()
    assert "result: the reason" in report
    assert "join passed: with *** and rr1.***\n  gpu did not finish" in report


def test_a_trial_at_a_running_node_is_followed_until_it_ends(monkeypatch):
    request = BudgetChangeRequest(allow_dollars=3, request_id="1", trial=True)
    running = apply_budget_request(LedgerHarness().ledger, request, 1.0)
    finished = running.with_end(RentalEndCause.TRIAL_FINISHED, "passed", 2.0)
    ledgers = (running, running, finished, running, running.with_renting_resumed())
    responses = Mock(side_effect=[build_stored_cost_report(ledger).model_dump_json().encode() for ledger in ledgers])
    monkeypatch.setattr(rent_trial, "call_node", responses)
    monkeypatch.setattr(rent_trial, "POLL_S", 0)
    assert rent_trial._run_at_running_node(None, request, end_command="").end == finished.end
    with pytest.raises(RingriftError, match="renting continues"):
        rent_trial._run_at_running_node(None, request, end_command="")


@pytest.fixture
def billed_ledger(tmp_path):
    """The ledger of a stopped node with one machine and a budget of 10 dollars."""
    harness = LedgerHarness()
    harness.join("aa")
    write_ledger(NodeFolder(tmp_path).rental, harness.ledger)
    return harness.ledger


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--end-all --budget 5", "either --budget or"),
        ("--end-all --trial", "either --trial or"),
        ("plan.yaml --end-all --dry-run", "--dry-run needs"),
        ("--advertise 127.0.0.1:1", "--advertise needs"),
    ],
)
def test_conflicting_options_neither_rent_nor_destroy(cli, node, options, message):
    assert message in cli(f"rent {options}", 2).stderr
    assert node.requests == []


def test_end_all_waits_until_the_providers_confirm(cli, node, clock, billed_ledger):
    one_left = build_stored_cost_report(billed_ledger)
    node.responses = {
        "POST /admin/budget": one_left,
        "GET /costs": [one_left, CostReport(), CostReport(nothing_left=True)],
    }
    result = cli("rent --end-all --json")
    assert node.bodies == {"/admin/budget": {"end_all": True}}
    assert re.findall(r"(\d) machine.* not yet confirmed destroyed", result.stderr) == ["1", "0"]
    assert json.loads(result.stdout)["nothing_left"]
    assert clock.slept_s == 3 * POLL_S


def test_end_all_uses_the_local_ledger_unless_a_remote_node_is_meant(cli, patch_function, billed_ledger):
    async def destroy(ledger, _save, _settings, _keys, show):
        show(ledger)
        return ledger

    patch_function("p2p.cli.rental.rent_end_all.destroy_all_machines", destroy)
    write_file(Path("plan.yaml"), "node.data_dir: .")
    cli(f"rent plan.yaml --end-all --url {URL}", 3)
    result = cli("rent --end-all")
    assert re.fullmatch(r"1 machine.* not yet confirmed destroyed\n", result.stderr)
    assert result.stdout == "no rented machines are left\n"


@pytest.fixture
def own_key(monkeypatch, patch_function):
    """The ledgers whose machines are destroyed with the key in the shell. Another cluster shares the account."""
    destroyed = []

    async def destroy(ledger, *_):
        destroyed.append(ledger)
        return ledger.model_copy(update={"accounts": {"vast": AccountStatus(other_machines=("rr-other",))}})

    monkeypatch.setenv("VAST_API_KEY", KEY)
    patch_function("p2p.cli.rental.rent_end_all.destroy_all_machines", destroy)
    return destroyed


@pytest.mark.parametrize("options", ["", f"--url {URL}"])
@pytest.mark.parametrize("fault", ["no key", "no quorum", "revoked key"])
def test_end_all_uses_the_callers_key_if_the_node_cannot(cli, node, clock, billed_ledger, own_key, fault, options):
    costs = build_stored_cost_report(billed_ledger)
    responses = {
        "no key": NodeRefusal("it has no key", 409, "no_key"),
        "no quorum": NodeRefusal("it cannot rent", 503),
        "revoked key": costs.model_copy(update={"is_listing_failing": True}),
    }
    node.responses = {"POST /admin/budget": responses[fault], "GET /costs": costs}
    result = cli(f"rent --end-all {options}")
    assert [ledger.name_prefix for ledger in own_key] == [billed_ledger.name_prefix]
    assert "using this shell's API key" in result.stderr
    assert "another RingRift cluster is renting with this account: rr-other" in result.stderr


@pytest.mark.parametrize("refusal", [NodeRefusal("b rents", 409, "not_renter"), NodeRefusal("no token", 401)])
def test_end_all_does_not_go_behind_a_node_that_works(cli, node, billed_ledger, own_key, refusal):
    node.responses = {"POST /admin/budget": refusal}
    assert str(refusal) in run_cli("rent", "--end-all").stderr
    assert own_key == []


def test_the_preview_and_end_all_name_the_machines_of_other_clusters(rent, monkeypatch):
    market = Market(
        [Host("good"), Host("h2"), Host("h3")], time.time, MarketTimings(listed_s=(0, 0), making_s=(9e9, 9e9))
    )
    market.rent("h2", MachineLaunchSpec("rr-99999999-aa", "image", ""))
    market.rent("h3", MachineLaunchSpec("my-notebook", "image", ""))
    for module in ("p2p.rental.stopped_node", "p2p.cli.rental.rent_preview"):
        monkeypatch.setattr(f"{module}.open_provider_client", lambda *_: nullcontext(Account(market)))
    assert rent.forecast()["other_machines"] == ["rr-99999999-aa at vast (0.40 dollars per hour)"]
    assert "rr-99999999-aa" in rent("--dry-run", "--budget", 50).stdout
    result = rent("--end-all")
    assert (result.returncode, "rr-99999999-aa" in result.stderr, len(market.existing())) == (2, True, 2)


def test_a_ledger_without_machines_is_no_cause_for_a_warning(cli, tmp_path):
    write_ledger(NodeFolder(tmp_path).rental, LedgerHarness().ledger)
    assert cli("rent").stderr == ""


@pytest.mark.parametrize(
    ("settings", "host"),
    [({}, "127.0.0.1"), ({"node.advertise": PRIVATE[1]}, "0.0.0.0"), ({"node.peers": ["127.0.0.1:1"]}, "0.0.0.0")],
)
def test_a_renter_listens_on_loopback_unless_it_has_an_address_or_peers(rent, monkeypatch, settings, host):
    monkeypatch.setattr("p2p.cli.rental.rent_preview._find_start_blockers", lambda *_: ())  # opens the port
    rent.settings = {**URLS, **settings}
    rent("--budget", 50)
    assert rent.started_with.node.host == host


def test_a_renting_node_has_a_token_unless_the_user_has_chosen(cli, tmp_path, monkeypatch):
    assert load_rental_settings(None, tmp_path).settings.node.admin_token_file == tmp_path / "identity/admin.token"
    file = write_file(Path("plan.yaml"), "node: {host: 127.0.0.1, admin_token_file: mine}")
    chosen = load_rental_settings(file, None).settings.node
    assert (chosen.host, chosen.admin_token_file.name) == ("127.0.0.1", "mine")
    monkeypatch.setenv("RINGRIFT_ADMIN_TOKEN", "x" * 40)
    assert load_rental_settings(None, None).settings.node.admin_token_file is None


@pytest.mark.parametrize(
    ("options", "companion", "stored_budget"),
    [
        ({}, "accompany_rental", 70),
        ({"dollars": 5}, "accompany_rental", 10),
        ({"trial": BudgetChangeRequest(max_nodes=2)}, "accompany_trial", 10),
    ],
)
def test_only_a_plain_start_stores_the_plan_and_each_end_warns_of_billed_machines(
    cli, stub, billed_ledger, tmp_path, capsys, options, companion, stored_budget
):
    stub("p2p.rental.sleep_inhibitor.inhibit_sleep", nullcontext(""))
    starts = stub("p2p.cli.commands.loop.run_foreground_node", 5)
    loaded = load_rental_settings(write_file(Path("plan.yaml"), "rental.budget_dollars: 70"), tmp_path)
    assert run_machine_renter_node(loaded, as_json=False, **options) == 5
    assert starts[0].limits.companion.func.__name__ == companion
    assert read_ledger(NodeFolder(tmp_path).rental).plan.budget_dollars == stored_budget
    awake, billed = capsys.readouterr().err.splitlines()
    assert awake.startswith("keeping this machine awake")
    assert "1 rented machine may still be billed" in billed


def test_the_admin_token_is_private_and_survives_a_restart(cli, stub, tmp_path, capsys):
    stub("p2p.rental.sleep_inhibitor.inhibit_sleep", nullcontext("no systemd"))
    stub("p2p.cli.commands.loop.run_foreground_node", 0)
    loaded = load_rental_settings(None, tmp_path / "new/data")
    file = loaded.settings.node.admin_token_file
    run_machine_renter_node(loaded, as_json=False)
    token = file.read_text()
    run_machine_renter_node(loaded, as_json=False)
    assert file.read_text() == token
    assert file.stat().st_mode & 0o077 == file.parent.stat().st_mode & 0o077 == 0
    assert "cannot prevent sleep (no systemd)" in capsys.readouterr().err


def test_a_budget_or_a_trial_needs_no_file(cli, stub):
    stub("p2p.cli.rental.rent.rent_with_new_node", 5)
    stub("p2p.cli.rental.rent_trial.run_trial", 6)
    cli("rent --budget 50", 5)
    cli("rent --trial", 6)
