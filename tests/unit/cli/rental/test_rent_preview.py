"""What `ringrift rent` forecasts, what blocks it, and what it then sends or starts."""

import json
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from managers.machine.node_folder import NodeFolder
from managers.rental.cost_report import (
    TRIAL_WHILE_RENTING,
    BudgetChangeRequest,
    CostReport,
    apply_budget_request,
    build_stored_cost_report,
)
from managers.rental.ledger import RentalEndCause
from managers.rental.ledger_storage import write_ledger
from managers.rental.provider import ProviderError
from managers.state.commands import HaltAll, SetVoters
from p2p.cli.rental.rent_trial import POLL_S
from ringrift_core.errors import StorageError
from tests.clouds.account import Account
from tests.clouds.market import Host, Market
from tests.clouds.provider_server import KEY
from tests.support.builders.cluster_state import GAME, OTHER_GAME
from tests.unit.cli.harness import URL, write_file
from tests.unit.managers.rental.ledger_harness import PLAN, LedgerHarness

PREVIEW = "p2p.cli.rental.rent_preview"
LEDGER_FILE = NodeFolder(Path()).rental
LOOPBACK = {"node.host": "127.0.0.1", "node.port": 0, "rental.vast_url": URL, "rental.runpod_url": URL}
COSTS = CostReport(node="a", plan=PLAN, dollars=4, providers=("vast",), useful_nodes=2)
NODE_FOLDER = "--data-dir '/srv/my data'"  # as the running node reports it


@pytest.fixture
def starts(stub):
    return stub("p2p.cli.rental.rent.run_machine_renter_node", 0)


@pytest.fixture
def rent(cli, stub, starts, monkeypatch):
    account = nullcontext(Account(Market([Host("good", 0.4)], lambda: 1e9)))
    for module in (PREVIEW, "p2p.rental.cost_forecast"):
        stub(f"{module}.open_provider_client", account)
    stub(f"{PREVIEW}.build_source_package")
    stub(f"{PREVIEW}.explain_low_memory")
    monkeypatch.setenv("VAST_API_KEY", KEY)
    monkeypatch.setenv("COLUMNS", "500")

    def run(options="", settings=(), code=0):
        write_file(Path("plan.yaml"), json.dumps(LOOPBACK | dict(settings)))
        return cli(f"rent plan.yaml {options}", code)

    return run


@pytest.fixture
def running(node):
    settings = {"node": {"node_id": "a"}, "games": [GAME], "rental": {"lost_minutes": 7, "vast_url": f"{URL}/other"}}
    node.train(GAME)
    games = {"key": "games", "value": [GAME], "is_set": True, "default": None, "types": [], "choices": []}
    games |= dict.fromkeys(("source", "allowed", "meaning"), "")
    config = {"revision": 1, "writable": True, "reason": "", "settings": [games], "local": {}, "ignored": []}
    node.responses["GET /config/cluster"] = config
    node.responses |= {"GET /costs": COSTS, "GET /config": {"settings": settings, "provenance": {}}}
    node.responses["POST /admin/budget"] = COSTS.model_copy(update={"dollars": 4.5})
    return node


def read_forecast(rent, options="--budget 50", settings=()):
    return SimpleNamespace(**json.loads(rent(f"{options} --dry-run --json", settings).stdout))


# ---- a node is running ----


def test_a_budget_is_added_to_past_spending_and_replaces_that_of_the_file(rent, running):
    settings = {"rental.budget_dollars": 400, "rental.max_nodes": 3}
    assert "of the 50.00 dollars left" in rent("--budget 50 --dry-run", settings).stdout
    assert running.bodies == {}

    result = rent("--budget 50 --advertise 127.0.0.1:1", settings)
    body = running.bodies["/admin/budget"]
    assert body.pop("request_id")
    assert body == {"max_nodes": 3, "allow_dollars": 50}
    assert result.stdout.startswith("4.50 of")
    for note in ("is ignored", "--advertise is not applied", "after 7 minutes", "keeps renting"):
        assert note in result.stderr
    assert f"ringrift rent --end-all {NODE_FOLDER}" in result.stderr


def test_a_file_without_a_plan_changes_nothing(rent, running):
    notes = rent(settings={"node.advertise": "127.0.0.1:1"}).stderr
    assert running.bodies == {}
    assert "which the file does not mention" in notes
    assert "--advertise" not in notes
    assert "blocked" not in notes


@pytest.mark.parametrize(
    ("changes", "blocker"),
    [
        ({"node": "b"}, "b rents the machines"),
        ({"providers": ("runpod",)}, "no API key"),
    ],
)
def test_a_node_that_cannot_rent_gets_no_budget(rent, running, changes, blocker):
    running.responses["GET /costs"] = COSTS.model_copy(update=changes)
    assert blocker in rent("--budget 50", code=2).stderr
    assert running.bodies == {}


def test_a_halt_blocks_renting_but_a_former_renter_does_not(rent, running):
    running.train(GAME, halt={"by": "admin"})
    running.responses["GET /costs"] = COSTS.model_copy(update={"node": "b", "useful_nodes": None})
    assert read_forecast(rent).blockers == [f"the cluster is halted; run `ringrift loop --resume {NODE_FOLDER}`"]


def test_accounts_are_checked_at_the_users_own_url_and_a_slow_one_blocks_nothing(rent, running, stub):
    accounts = stub(f"{PREVIEW}.open_provider_client", nullcontext(Account(Market([], lambda: 1e9))))
    stub("tests.clouds.account.Account.list_machines", TimeoutError())
    assert "could not check your account" in rent("--budget 50").stderr
    assert accounts[0].args[-1] == URL

    stub("tests.clouds.account.Account.list_machines", ProviderError("invalid key"))
    assert "invalid key" in rent("--dry-run").stdout


def test_a_key_that_cannot_read_the_bill_blocks_renting(rent, running, stub):
    stub(f"{PREVIEW}.open_provider_client", nullcontext(Account(Market([], lambda: 1e9))))
    stub("tests.clouds.account.Account.read_bill", ProviderError("no permission"))
    (blocker,) = read_forecast(rent).blockers
    assert blocker.startswith("cannot read your bill at vast (no permission); let VAST_API_KEY read billing")


def test_a_trial_shows_its_progress_and_its_report(rent, running, clock):
    request = BudgetChangeRequest(allow_dollars=5, request_id="1", trial=True)
    ledger = apply_budget_request(LedgerHarness().ledger, request, 1.0)
    waiting = build_stored_cost_report(ledger).model_copy(update={"waits": "no offers"})
    finished = build_stored_cost_report(ledger.with_end(RentalEndCause.TRIAL_FINISHED, "all passed", 2.0))
    running.responses |= {"POST /admin/budget": waiting, "GET /costs": [COSTS, waiting, finished]}

    result = rent("--trial --budget 5 --data-dir new")
    assert running.bodies["/admin/budget"].items() >= {"allow_dollars": 5, "trial": True}.items()
    assert result.stdout == Path("new/rental-trial.txt").read_text() + "\n"
    for note in ("machines:  1 with", f"rent --end-all {NODE_FOLDER}", "rented yet: no offers", "rental-trial.txt"):
        assert note in result.stderr
    assert clock.slept_s == 2 * POLL_S


# ---- no node is running ----


def test_a_dry_run_starts_no_node(rent, starts):
    rent("--trial --dry-run")
    assert "blocked" not in rent("--dry-run").stdout
    assert starts == []


def test_the_preview_of_a_trial_promises_only_a_report(rent):
    rows = dict(line.split(":", 1) for line in rent("--trial --dry-run").stdout.splitlines())
    assert "a report on whether renting works" in rows["result"]
    assert rows["ends"].endswith("their checks, for at most 3.00 dollars")
    forecast = read_forecast(rent, "--trial")
    assert (forecast.first_result_hours, forecast.samples, forecast.spending_rule) == (None, {}, "")


def test_a_preview_without_a_key_names_no_offer(rent, monkeypatch):
    monkeypatch.delenv("VAST_API_KEY")
    assert rent("--budget 50 --dry-run").stdout.startswith("machines:  2 with assumed hardware and prices; up to")


def test_a_trial_is_never_a_restart_and_is_refused_while_machines_are_rented(rent, starts):
    harness = LedgerHarness()
    harness.join("aa")
    write_ledger(LEDGER_FILE, harness.ledger.model_copy(update={"start_budget": 5.0}))
    assert TRIAL_WHILE_RENTING in rent("--trial --budget 5", code=2).stderr
    assert starts == []


def test_an_earlier_trial_is_not_taken_for_the_result_of_this_one(rent):
    request = BudgetChangeRequest(allow_dollars=3, request_id="earlier", trial=True)
    write_ledger(LEDGER_FILE, apply_budget_request(LedgerHarness().ledger, request, 1.0))
    assert "the trial has no result" in rent("--trial", code=2).stderr


def test_a_node_with_a_damaged_state_and_ledger_still_starts(rent, stub, starts):
    stub(f"{PREVIEW}.read_stopped_node_state", StorageError("bad log"))
    write_file(LEDGER_FILE, "damaged")
    notes = rent("--budget 50").stderr
    assert "leaves out the cluster's settings: bad log" in notes
    assert "the earlier spending is unknown" in notes
    assert starts[0].dollars == 50


def test_a_restart_keeps_an_admins_limit_and_says_that_renting_has_ended(rent):
    ledger = LedgerHarness().ledger.model_copy(update={"settings_plan": PLAN.model_copy(update={"max_nodes": 9})})
    write_ledger(LEDGER_FILE, ledger.with_end(RentalEndCause.PROOF_FAILED, "no GPU", 1.0))
    notes = rent(settings={"rental.max_nodes": 9}).stderr
    assert "keeping rental.max_nodes = 4, which an admin has set" in notes
    assert notes.count("max_nodes = 4") == 1
    assert "renting has ended (no GPU)" in notes
    assert read_forecast(rent, "", {"rental.max_nodes": 6}).max_nodes == 6


def test_a_missing_source_low_memory_and_a_halt_all_block_a_start(rent, stub, stopped_cluster):
    stub(f"{PREVIEW}.build_source_package", StorageError("no checkout"))
    stub(f"{PREVIEW}.explain_low_memory", "too little memory")
    stopped_cluster.do(HaltAll(by="admin", reason="repairs"))
    source, *others = read_forecast(rent).blockers
    assert "no checkout" in source
    assert others == [
        "too little memory",
        f"the cluster is halted; run `ringrift loop --resume --data-dir {Path.cwd()}`",
    ]


def test_the_preview_says_how_the_machines_are_reached(rent):
    def read_access(address):  # only named; no node starts
        return " ".join(rent(f"--budget 50 --dry-run --advertise {address}").stdout.partition("access:")[2].split())

    assert read_access("192.168.1.7:8770").startswith("your node calls the machines over SSH")
    assert read_access("gpu.example.org:8770").startswith("the machines call gpu.example.org:8770,")


def test_a_node_without_a_vote_needs_a_voter_that_machines_can_reach(rent, stub, stopped_cluster, monkeypatch):
    monkeypatch.setenv("RINGRIFT_CLUSTER_AUTH_TOKEN", "cluster-token-of-a-test")
    for name in "avw":
        stopped_cluster.join(name, addresses=("192.168.1.7:8770",))
    stopped_cluster.do(SetVoters(voters=("v", "w")))
    options = "--budget 50 --advertise 192.168.1.7:8770"
    settings = {"node": {"node_id": "a"}}
    assert "rent on a voter" in read_forecast(rent, options, settings).blockers[0]
    stub("p2p.rental.network.cluster_access.list_voter_contacts", [SimpleNamespace(node="v", address="127.0.0.1:1")])
    assert read_forecast(rent, options, settings).blockers == []


def test_the_files_games_win_unless_an_admin_has_set_others(rent, stopped_cluster):
    stopped_cluster.configure({"games": ["hex8_3p"]})
    assert read_forecast(rent, "", {"games": [OTHER_GAME]}).games == [OTHER_GAME]
    stopped_cluster.configure({"games": ["hex8_4p"]})
    assert read_forecast(rent, "", {"games": [OTHER_GAME]}).games == ["hex8_4p"]


def test_a_new_budget_chooses_machines_only_where_the_node_has_a_key(rent, running):
    running.responses["GET /costs"] = CostReport(node="a", providers=("vast",))
    result = rent("--budget 50 --json")
    assert "(runpod, " not in result.stderr
    assert json.loads(result.stdout)["dollars"] == 4.5


def test_the_preview_fits_a_small_terminal_and_leads_with_what_happens_first(rent, stub, monkeypatch):
    account = nullcontext(Account(Market([Host(f"h{number}", 0.4) for number in range(20)], lambda: 1e9)))
    stub("p2p.rental.cost_forecast.open_provider_client", account)
    monkeypatch.setenv("COLUMNS", "80")
    result = rent("--budget 50 --dry-run")
    lines = (result.stderr + result.stdout).splitlines()
    assert len(lines) <= 20
    assert max(map(len, lines)) <= 80
    assert lines[0].startswith("machines:  2 with RTX 4090 at vast; up to ")
    assert [line.partition(":")[0] for line in lines[1:4]] == ["cost", "result", "ends"]
    assert "at assumed GPU speeds: " in " ".join(result.stdout.split())
    assert len(read_forecast(rent).samples) == 12


def test_a_dry_run_has_the_plan_for_the_bundled_net_in_json(rent):
    assert "simulations: 64 (a trained net" in " ".join(read_forecast(rent).learning_plan)


@pytest.mark.parametrize("field", ["gpu", "max_dollars_per_hour"])
def test_a_forgotten_value_in_an_entry_is_refused(rent, field):
    entry = {"provider": "vast", field: None}
    assert f"no value for {field}" in rent("--budget 50", {"rental.machines": [entry]}, code=2).stderr
