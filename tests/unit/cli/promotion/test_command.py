"""What `ringrift promote` asks of a running or temporary node, and what it prints."""

import asyncio
import json
import signal
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from managers.deciders.decision import wait_condition
from managers.promotion.net_importer import model_path_for_digest
from managers.promotion.records import PromotionRequest, PromotionResult, RollbackResult
from p2p.cli.promotion.command import DAEMON_CONFIG, load_promote_settings
from p2p.cli.promotion.daemon import run_or_watch_promotions
from p2p.cli.promotion.operations import promote, run_interruptible, show_gauntlet_progress
from p2p.transport.client.errors import NodeNotRunningError, NodeRefusal
from tests.support.builders.cluster_state import GAME, KEY, A, B, single_node
from tests.support.builders.settings import build_settings
from tests.support.system.threadless_loop import loop_time, run_threadless
from tests.unit.cli.harness import URL, model_row, write_file

DAEMON = "p2p.cli.promotion.daemon"
CLIENT = "p2p.client.promotion_client.PromotionClient"
PROMOTED = PromotionResult(game=GAME, promoted=True, sha256=A)


def test_a_remote_net_is_promoted_by_its_digest_and_a_failed_distribution_is_an_error(cli, node, stub):
    node.train(GAME, nets=[model_row(A, name="mine")])
    node.accept_upload(model_row(B))
    node.responses["POST /admin/distribute-model"] = NodeRefusal("no permission", 403)
    promotions = stub(f"{CLIENT}.promote", PROMOTED)
    cli(f"promote --model expert --url {URL}")
    assert "no permission" in cli(f"promote --model mine --sync-to-cluster --url {URL}", 2).stderr
    assert [call.request.model_path for call in promotions] == [model_path_for_digest(B), model_path_for_digest(A)]


def test_a_remote_dry_run_is_played_there_and_distributes_nothing(cli, node, stub):
    node.train(GAME)
    stub(
        "p2p.client.nets.NetClient.run_dry_gauntlet",
        PromotionResult(game=GAME, promoted=False, passed=True, dry_run=True, sha256=A),
    )
    result = cli(f"promote --model expert --dry-run --sync-to-cluster --url {URL}")
    assert "would be promoted" in result.stdout
    assert "nothing was distributed" in result.stderr


def test_a_rollback_says_why_it_failed_or_that_the_champion_is_not_installed(cli, node):
    done = RollbackResult(model_id=GAME, success=True, from_sha256=B, to_sha256=A)
    node.responses["POST /admin/rollback"] = [done, RollbackResult(model_id=GAME, success=False, failure_reason="why")]
    line = f"promote --rollback --game {GAME}"
    assert cli(line).stdout.endswith("\nnot installed yet\n")
    assert cli(line, 1).stdout == f"{GAME}: not rolled back: why\n"
    assert json.loads(cli(f"{line} --json", 1).stdout)["failure_reason"] == "why"


@pytest.mark.parametrize("options", ["--rollback --gauntlet", "--model a.pth --force --gauntlet"])
def test_a_requested_gauntlet_is_never_skipped_silently(cli, options):
    assert "--gauntlet" in cli(f"promote {options}", 2).stderr


def test_only_the_daemon_reads_its_file_and_warns_that_a_running_node_ignores_it(cli, node, stub):
    daemons = stub("p2p.cli.promotion.command.run_or_watch_promotions")
    stub("p2p.cli.promotion.command.run_rollback_command", 0)
    node.responses["GET /config"] = {"settings": {}, "provenance": {}}
    write_file(DAEMON_CONFIG, "{seed: 4, auto_scaling: {}}")
    notes = cli("promote --daemon --interval 7").stderr
    for note in (f"using the settings in {DAEMON_CONFIG}", "auto_scaling", "running cluster: seed"):
        assert note in notes
    assert (daemons[0].settings.seed, daemons[0].interval_s) == (4, 7)
    assert cli(f"promote --rollback --game {GAME}").stderr == ""


def test_a_watched_node_has_each_new_result_shown_once_and_losing_a_remote_one_is_an_error(stub):
    results = [None, PROMOTED, PROMOTED, None]
    polled_at = []

    async def last_evaluation():
        polled_at.append(loop_time())
        if not results:
            raise NodeNotRunningError
        return results.pop(0)

    stub(f"{DAEMON}.find_running_node", SimpleNamespace(is_local=False, last_evaluation=last_evaluation))
    lines = []
    with pytest.raises(NodeNotRunningError):
        run_threadless(run_or_watch_promotions(build_settings(), 10, lines.append))
    assert lines[1:] == [f"{GAME} {A[:16]}: promoted"]
    assert polled_at == [0, 10, 20, 30, 40]


def test_the_daemons_own_node_shows_its_gauntlets_and_champions(stub):
    cluster = single_node()
    cluster.add_champion(A)
    cluster.start_selfplay()
    gauntlet = cluster.add_candidate(B)

    def replay(listener):
        for result in cluster.results:
            listener(cluster.state, cluster.state, result)

    settings = build_settings()
    node = SimpleNamespace(
        settings=settings, consensus=cluster, wait_conditions=[wait_condition(GAME, "gauntlet", "no core")]
    )
    stub(f"{DAEMON}.find_running_node")
    stub(
        f"{DAEMON}.run_temporary_node",
        nullcontext(SimpleNamespace(node=node, consensus=SimpleNamespace(on_applied=replay))),
    )
    lines = []
    with pytest.raises(TimeoutError):
        run_threadless(asyncio.wait_for(run_or_watch_promotions(settings, 10, lines.append), 15))
    promotion, greeting, status = lines
    assert "champion" in promotion
    assert f"nets of {GAME};" in greeting
    assert status == f"jobs: {gauntlet}; {GAME}: gauntlet: no core"


def test_the_progress_of_gauntlets_and_ratings_is_shown():
    lines = []
    for report in ({"stage": "rung 2"}, {"event": "progress", "opponent": "random", "wins": 3, "games": 4}, {}):
        show_gauntlet_progress(lines.append, report)
    assert lines == ["rung 2", "against random: 3 of 4 games won"]


def test_sigterm_interrupts_the_work_like_ctrl_c():
    async def work():
        signal.raise_signal(signal.SIGTERM)
        for _ in range(10):
            await asyncio.sleep(0)

    handler = signal.signal(signal.SIGTERM, signal.SIG_IGN)  # so that a missing handler only fails this test
    try:
        with pytest.raises(KeyboardInterrupt):
            run_interruptible(work())
    finally:
        signal.signal(signal.SIGTERM, handler)


def test_a_named_file_replaces_that_of_the_daemon_but_cannot_turn_promotions_off(cli):
    write_file(DAEMON_CONFIG, "seed: 4")
    file = write_file(Path("mine.yaml"), "{seed: 5, promotion.auto_promote: false}")
    settings = load_promote_settings(file, None, daemon=True)
    assert (settings.seed, settings.promotion.auto_promote) == (5, True)


@pytest.mark.usefixtures("complete_output")
@pytest.mark.parametrize("is_verified", [False, True])
def test_a_temporary_node_shows_the_progress_and_logs_the_promotion(node, stub, tmp_path, is_verified):
    cluster = single_node()
    report_listeners, state_listeners, lines = [], [], []

    async def submit_and_wait(request):
        assert request.model_path == model_path_for_digest(A)
        report_listeners[0](None, {"stage": "rung 2"})
        result = cluster.add_champion(A)
        state_listeners[0](None, cluster.state, result)
        return PROMOTED

    pipeline = SimpleNamespace(
        node=SimpleNamespace(report_listeners=report_listeners),
        consensus=SimpleNamespace(on_applied=state_listeners.append),
        promotion=SimpleNamespace(submit_and_wait=submit_and_wait),
    )
    module = "p2p.cli.promotion.operations"
    stub(f"{module}.run_node_without_http", nullcontext(SimpleNamespace(pipeline=pipeline)))
    stub(f"{module}.register_verified_net", model_row(A) if is_verified else None)
    validations = stub(f"{module}.admit_net", model_row(A))

    request = PromotionRequest.from_key(KEY, write_file(tmp_path / "net.pth", "net"))
    assert run_threadless(promote(build_settings(node={"data_dir": tmp_path}), request, lines.append)) == PROMOTED
    assert (lines, bool(validations)) == (["rung 2"], not is_verified)
    assert "champion" in (tmp_path / "logs/coordination.log").read_text()
