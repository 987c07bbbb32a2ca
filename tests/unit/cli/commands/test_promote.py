"""`ringrift promote`: through the loop that works in the folder or as a node of its own; what it prints and returns."""

import asyncio
import json
import socket
from collections.abc import Awaitable, Callable, Iterable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from aiohttp import web
from typer.testing import CliRunner

from managers.cluster.self_description import OwnMemberFields
from managers.events.event_router import EventRouter
from managers.jobs.local.launcher import LocalLauncher
from managers.local_node import NodeSession
from managers.log.local_consensus import LocalConsensus
from managers.machine.node_folder import NodeFolder
from managers.pipeline import EVALUATION, EVERYTHING, REQUESTED_PROMOTIONS, Pipeline
from managers.promotion.records import PromotionRequest, PromotionResult, PromotionTicket, RollbackResult, TicketStatus
from managers.promotion.request_tickets import ticket_number
from managers.promotion.results import build_dry_run_job, plan_gauntlet
from managers.state.cluster_state import ClusterState
from managers.state.commands import Enqueue
from managers.state.records.tasks import OpponentResult, SelfplayTask
from managers.state.state_machine import StateMachine
from p2p.api.admin.champions import promote_rollback_handlers
from p2p.api.schemas.requests import RollbackRequest
from p2p.api.server import build_route_defs
from p2p.cli.cluster_lookup import ClusterLookup
from p2p.cli.main import app
from p2p.cli.promotion import command, daemon, dry_run, operations
from p2p.cli.promotion.command import load_promote_settings
from p2p.cli.target_node import NodeTarget
from p2p.client import promotion_client as promotion_orders
from p2p.client.node_http import NodeHttp
from p2p.client.promotion_client import PromotionClient
from p2p.transport.client.errors import NodeNotRunningError, NodeUnreachable
from p2p.transport.server.error_responses import RequestError, error_middleware
from p2p.transport.socket_path import make_socket_path, write_socket_record
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_sections import PromotionSettings
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs import gauntlet as gauntlet_job
from ringrift_core.jobs.spec import GauntletSpec
from ringrift_core.players.names import expert_net_path
from ringrift_core.registry.model_files import file_sha256
from tests.support.builders.cluster_state import GAME, KEY, NETS, START
from tests.support.nodes.lone_node import build_facade, lone_pipeline
from tests.support.system.waiting import DEADLINE_S
from tests.unit.managers.stored_gauntlets import GauntletState, played, told
from tests.unit.registry.nets import SavedNet, family, saved_net

A, B, *_ = NETS
MET = OpponentResult(opponent="random", sha256=A, games=50, wins=48, share=0.96, low=0.9, high=0.99, outcome="passed")
PROMOTED = PromotionResult(
    game=GAME, promoted=True, passed=True, sha256=B, win_rates={"random": 0.96}, met=(MET,), canonical_path="/models/x"
)
REFUSED = PromotionResult(game=GAME, promoted=False, sha256=B, failure_reason="too weak")


@pytest.fixture(scope="module")
def nets(tmp_path_factory: pytest.TempPathFactory) -> list[SavedNet]:
    return family(tmp_path_factory.mktemp("nets"), 2)


@pytest.fixture(autouse=True)
def _compiled(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("p2p.cli.commands.promote.compile_kernels", lambda: None)


def settings(root: Path) -> Settings:
    return Settings(node=NodeSettings(data_dir=root, node_id="node", cores=1))


def wish(model: Path, games: int | None = None, **more: object) -> PromotionRequest:
    fields = {"model_path": str(model), "board_type": "hex8", "num_players": 2, "gauntlet_games": games, **more}
    return PromotionRequest.model_validate(fields)


def run(*arguments: str) -> tuple[int, str]:
    done = CliRunner().invoke(app, ["promote", *arguments])
    return done.exit_code, " ".join(done.output.split())


# ---- what is typed ----


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ([], "use only one of --model"),
        (["--model", "a.pth", "--candidate", "b.pth"], "use only one of --model"),
        (["--model", "a.pth", "--rollback"], "use only one of --model"),
        (["--force", "--rollback"], "--force requires --model"),
        (["--force", "--candidate", "a.pth"], "--force requires --model"),
        (["--force", "--model", "a.pth", "--dry-run"], "--force requires --model"),
        (["--daemon", "--dry-run"], "require --model or --candidate"),
        (["--url", "http://x:1", "--data-dir", "d", "--rollback"], "--url is for a remote node"),
        (["--model", "a.pth", "--to-version", "1"], "--to-version needs --rollback"),
        (["--model", "a.pth", "--games", "0"], "--games"),
        (["--model", "a.pth", "--game", "hex8_2p", "--num-players", "2"], "use either --game, or"),
    ],
)
def test_what_does_not_fit_together_is_bad_input(arguments, message):
    code, output = run(*arguments)
    assert code == 2
    assert message.replace("-", "") in output.replace("-", "").replace("│ ", "").replace(" │", "")


@pytest.mark.parametrize(("result", "code"), [(PROMOTED, 0), (REFUSED, 1)])
def test_the_exit_code_says_whether_the_net_is_champion(monkeypatch, tmp_path, result: PromotionResult, code):
    asked: list[object] = []

    async def promote(_settings: Settings, wish: PromotionRequest, _say: object, http: object) -> PromotionResult:
        assert http is None
        asked.append(wish)
        return result

    monkeypatch.setattr(command, "promote", promote)
    monkeypatch.setattr(
        command, "wait_for_champion_install", lambda *given: asyncio.sleep(0, f"{given[2][:4]} is at n")
    )
    arguments = ["--gauntlet", "--board-type", "hex8", "--num-players", "2", "--games", "50", "--sync-to-cluster"]
    found, output = run("--model", "models/my_model.pth", *arguments, "--data-dir", str(tmp_path))
    assert found == code
    assert asked == [wish(Path("models/my_model.pth"), 50, reason="by hand, with ringrift promote")]
    assert "--sync-to-cluster: bbbb is at n" in output
    found, output = run("--candidate", "a.pth", "--json", "--data-dir", str(tmp_path))
    assert (found, json.loads(output)["promoted"]) == (code, result.promoted)


@pytest.mark.parametrize("where", [(), ("--url", "http://127.0.0.1:1")])
def test_the_expert_is_a_file_here_and_a_name_elsewhere(monkeypatch, where):
    asked: list[Path] = []

    async def promote(_settings: Settings, wish: PromotionRequest, *_: object) -> PromotionResult:
        asked.append(Path(wish.model_path))
        return PROMOTED

    monkeypatch.setattr(command, "promote", promote)
    assert run("--model", "Expert", "--game", GAME, *where)[0] == 0
    assert asked == [Path("expert") if where else expert_net_path(KEY)]


@pytest.mark.parametrize(("passed", "code"), [(True, 0), (False, 1)])
def test_a_dry_run_exits_as_the_promotion_would(monkeypatch, tmp_path, passed, code):
    result = REFUSED.model_copy(update={"dry_run": True, "passed": passed})
    monkeypatch.setattr(command, "dry_run_promotion", lambda *_: result)
    found, output = run("--gauntlet", "--model", "a.pth", "--dry-run", "--data-dir", str(tmp_path))
    assert found == code
    assert ("would be promoted" in output) == passed


def test_a_rollback_prints_the_versions(monkeypatch, tmp_path):
    result = RollbackResult(
        model_id=GAME, success=True, from_version=3, from_sha256=B, to_version=1, to_sha256=A, reason="weak",
        canonical_path="/models/x",
    )  # fmt: skip
    asked: list[object] = []

    async def rollback(_settings: Settings, *given: object) -> RollbackResult:
        asked.append(given)
        return result

    monkeypatch.setattr(command, "rollback", rollback)
    game = ("--game", GAME, "--data-dir", str(tmp_path))
    found, output = run("--rollback", "--to-version", "1", "--reason", "weak", *game)
    assert (found, asked) == (0, [(RollbackRequest(model_id=GAME, to_version=1, reason="weak"), None)])
    assert output == f"hex8_2p: version 3 ({B[:16]}) is blocked, version 1 ({A[:16]}) is champion (weak) /models/x"
    result = result.model_copy(update={"from_version": None})
    assert f"{B[:16]} is blocked, version 1 ({A[:16]}) is champion" in run("--rollback", *game)[1], "it has no number"
    refused = result.model_copy(update={"success": False, "failure_reason": "nobody before"})
    monkeypatch.setattr(command, "rollback", lambda *_: asyncio.sleep(0, refused))
    assert run("--rollback", *game) == (1, "hex8_2p: not rolled back: nobody before")


@pytest.mark.parametrize(
    ("typed", "meant"),
    [("12", {"to_version": 12}), ("3f9ab0c1", {"to_sha256": "3f9ab0c1"}), ("12345678", {"to_sha256": "12345678"})],
)
def test_a_rollback_takes_a_version_or_a_digest(typed, meant):
    assert RollbackRequest.from_target(KEY, typed, "weak") == RollbackRequest(model_id=GAME, reason="weak", **meant)


def test_a_rollback_to_neither_a_version_nor_a_digest_is_refused():
    with pytest.raises(RulesError, match="'best' is neither a version number nor"):
        RollbackRequest.from_target(KEY, "best", "weak")


@pytest.mark.parametrize(
    ("champions", "words", "meant"),
    [
        (("square8_2p",), (), "square8_2p"),
        (("hex8_2p", "square8_2p"), (), "hex8_2p"),
        (("hex8_3p", "square8_2p"), (), "hex8_3p, square8_2p have champions; choose which one to roll back"),
        (("hex8_2p", "square8_2p"), ("--board-type", "square8"), "square8_2p"),
        (("hex8_3p", "hex8_4p"), ("--board-type", "hex8"), "hex8_3p, hex8_4p have champions; choose which one"),
        (("hex8_2p",), ("--num-players", "3"), "no champion to roll back: only hex8_2p has one"),
        ((), (), "no champion to roll back: no game has one"),
        (("hex8_2p",), ("--game", "hex8_3p"), "hex8_3p"),
    ],
)
def test_a_rollback_without_a_game_takes_the_only_champion_or_that_of_the_default_game(
    monkeypatch, tmp_path, champions, words, meant
):
    asked: list[str] = []

    async def rollback(_settings: Settings, order: RollbackRequest, *_: object) -> RollbackResult:
        asked.append(order.game)
        return RollbackResult(model_id=order.game, success=True)

    monkeypatch.setattr(command, "rollback", rollback)
    monkeypatch.setattr(ClusterLookup, "games_with_champion", champions)
    done = CliRunner().invoke(app, ["promote", "--rollback", *words, "--data-dir", str(tmp_path)])
    assert asked == ([meant] if " " not in meant else [])
    assert " " not in meant or meant in str(done.exception)


def test_ctrl_c_is_said_with_its_exit_code(monkeypatch, tmp_path):
    async def interrupted(*_: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(command, "run_or_watch_promotions", interrupted)
    code, output = run("--daemon", "--data-dir", str(tmp_path))
    assert (code, output.startswith("stopped")) == (130, True)


def test_whoever_starts_the_daemon_wants_promotions(monkeypatch, tmp_path):
    monkeypatch.setenv("RINGRIFT_AUTO_PROMOTE", "false")
    assert load_promote_settings(None, tmp_path, daemon=True).promotion.auto_promote
    assert not load_promote_settings(None, tmp_path, daemon=False).promotion.auto_promote


def test_the_daemon_has_a_settings_file_of_its_own(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "config").mkdir()
    (tmp_path / "config" / "promotion_daemon.yaml").write_text("promotion:\n  max_promotions_per_day: 70\n")
    (tmp_path / "mine.yaml").write_text("promotion:\n  max_promotions_per_day: 80\n")
    assert load_promote_settings(None, tmp_path, daemon=True).promotion.max_promotions_per_day == 70
    assert load_promote_settings(Path("mine.yaml"), tmp_path, daemon=True).promotion.max_promotions_per_day == 80
    assert load_promote_settings(None, tmp_path, daemon=False).promotion.max_promotions_per_day is None


@pytest.mark.parametrize(
    ("named", "games"),
    [([], ("hex8_2p",)), (["--game", "square8_3p"], ("square8_3p",)), (["--board-type", "square8"], ("square8_2p",))],
)
def test_the_daemon_judges_the_game_that_is_named(named, games, monkeypatch, tmp_path):
    begun: list[Settings] = []
    monkeypatch.setattr(
        command, "run_or_watch_promotions", lambda settings, *_: asyncio.sleep(0, begun.append(settings))
    )
    assert run("--daemon", "--data-dir", str(tmp_path), *named) == (0, "")
    assert [it.games for it in begun] == [games]


# ---- without a loop ----


def promoted(root: Path, request: PromotionRequest, say: Callable[[str], None] = lambda _: None) -> PromotionResult:
    return asyncio.run(operations.promote(settings(root), request, say))


def test_without_a_loop_the_command_is_the_node(tmp_path, nets):
    """Forced, so that nothing is played: registered, promoted, installed, and after another one taken back."""
    root, said = tmp_path / "node", list[str]()
    for net in nets:
        result = promoted(root, wish(net.path, force=True, reason="a try"), said.append)
        assert (result.promoted, result.how) == (True, "manual")
        assert file_sha256(Path(str(result.canonical_path))) == net.sha256
    back = asyncio.run(operations.rollback(settings(root), RollbackRequest(model_id=GAME, reason="weak")))
    assert (back.success, back.from_version, back.to_version) == (True, 2, 1)
    assert file_sha256(Path(str(back.canonical_path))) == nets[0].sha256
    history = json.loads((root / "data" / "rollback_history.json").read_text())
    assert [(row["trigger"], row["reason"]) for row in history] == [("manual", "weak")]
    lines = (root / "logs" / "coordination.log").read_text().splitlines()
    events = [line.split()[2] for line in lines if " champion_" in line]
    assert events == ["champion_promoted", "champion_promoted", "champion_rolled_back"]
    refused = promoted(root, wish(nets[1].path), said.append)
    assert refused.failure_reason == (
        f"{nets[1].sha256[:16]} is blocked (weak); only a forced promotion can make it champion"
    )


def test_a_file_that_is_no_net_changes_nothing(tmp_path):
    path = tmp_path / "a.pth"
    path.write_bytes(b"no net")
    with pytest.raises(StorageError, match="damaged, or not a file in the format"):
        promoted(tmp_path / "node", wish(path))
    assert not (tmp_path / "node").exists()


def test_a_dry_run_plays_the_gauntlet_that_would_be_queued_and_changes_nothing(tmp_path, nets, monkeypatch):
    root, specs = tmp_path / "node", list[GauntletSpec]()
    promoted(root, wish(nets[0].path, force=True, reason="x"))
    before = {path: path.read_bytes() for path in (root / "models").rglob("*.pth")}

    def play(spec: GauntletSpec, emit: Callable[[dict[str, object]], None], _stopped: object) -> None:
        specs.append(spec)
        task = job_of(spec, nets).task
        assert task.kind == "gauntlet"
        outcome = told(played(task), "0" * 16).model_dump(mode="json")
        emit({"event": "progress", "opponent": "random", "wins": 1, "games": 2})
        emit({"event": "done", **outcome, "ratings": []})

    monkeypatch.setattr(gauntlet_job, "run_gauntlet", play)
    said: list[str] = []
    result = dry_run.dry_run_promotion(settings(root), wish(nets[1].path, 60), said.append)
    (spec,) = specs
    assert (spec.candidate, spec.champion) == (nets[1].path, root / "models" / "versions" / f"{nets[0].sha256}.pth")
    assert (spec.games, spec.qualify_games, spec.out) == (60, 0, root / "data" / "results" / GAME)
    assert (result.dry_run, result.passed, result.promoted) == (True, True, False)
    assert result.replaces == nets[0].sha256
    assert said == ["against random: 1 of 2 games won"]
    assert {path: path.read_bytes() for path in (root / "models").rglob("*.pth")} == before


def job_of(spec: GauntletSpec, nets: list[SavedNet]) -> Any:
    world = GauntletState()
    world.force_promote(nets[0].sha256)
    return build_dry_run_job(plan_gauntlet(world.learner(), Settings(), spec.games, spec.search), nets[1].sha256, 1)


# ---- with a loop ----


def beside_a_loop(root: Path, ask: Callable[[Pipeline], Awaitable[Any]], *, serving: bool = True) -> Any:
    """Ask while something answers on the socket of a folder, as the loop does."""

    async def main() -> Any:
        async with LocalConsensus(StateMachine(), None) as consensus:
            folder = NodeFolder(root)
            launcher = LocalLauncher(folder.jobs, folder.logs)
            pipeline = lone_pipeline(
                settings(root),
                folder,
                NodeSession(OwnMemberFields(session=1), lambda: START, EventRouter("n", "1", lambda: START)),
                consensus,
                launcher,
            )
            application = web.Application(middlewares=[error_middleware])
            application.add_routes(build_route_defs(promote_rollback_handlers(build_facade(pipeline))))
            runner = web.AppRunner(application)
            await runner.setup()
            socket = make_socket_path(root)
            await web.UnixSite(runner, socket).start()
            write_socket_record(root, socket)
            desk = asyncio.create_task(pipeline.promotion.run(lambda: None)) if serving else None
            try:
                return await ask(pipeline)
            finally:
                if desk is not None:
                    desk.cancel()
                await runner.cleanup()

    return asyncio.run(main())


def test_with_a_loop_the_request_goes_through_its_socket(tmp_path, nets, monkeypatch):
    monkeypatch.setattr(promotion_orders, "POLL_S", 0.01)
    said: list[str] = []

    async def ask(pipeline: Pipeline) -> tuple[PromotionResult, ClusterState]:
        pipeline.node.installer.installed = {GAME: nets[0].sha256}
        request = wish(nets[0].path, force=True, reason="I know it")
        result = await operations.promote(settings(tmp_path), request, said.append)
        return result, pipeline.consensus.state

    result, state = beside_a_loop(tmp_path, ask)
    assert result.promoted
    assert state.learner(GAME).champion == nets[0].sha256
    assert said == [f"the running loop is handling this (request {ticket_number(nets[0].sha256)})"]


def test_a_refusal_of_the_loop_is_told_in_its_words(tmp_path):
    async def ask(_pipeline: Pipeline) -> None:
        await operations.rollback(settings(tmp_path), RollbackRequest(model_id=GAME, reason="weak"))

    with pytest.raises(RequestError, match="hex8_2p has no champion"):
        beside_a_loop(tmp_path, ask)


def test_the_daemon_watches_a_loop_until_it_ends(tmp_path, monkeypatch):
    answers = iter([None, REFUSED.model_dump(mode="json"), REFUSED.model_dump(mode="json")])

    async def answer(*_: object) -> dict[str, object]:
        try:
            return {"last_evaluation": next(answers)}
        except StopIteration:
            raise NodeNotRunningError("no loop") from None

    said: list[str] = []
    asyncio.run(daemon._watch_node_promotions(PromotionClient(answer, is_local=True), 0.0, said.append))
    assert [line for line in said if "too weak" in line] == [f"hex8_2p {B[:16]}: not promoted: too weak"]
    assert said[-1] == "the loop has stopped"


def a_node(answers: Iterable[tuple[tuple[str, ...], tuple[str, ...]]]) -> PromotionClient:
    """A node that answers each time who has the champion and who has not; d is not alive."""
    left = iter(answers)

    async def ask(_method: str, path: str, _body: object = None) -> dict[str, object]:
        if path == "/status":
            return {"node_id": "a", "alive_peers": ["b", "c"]}
        nodes, missing = next(left)
        return {"game": GAME, "sha256": A, "nodes": nodes, "missing": missing}

    return PromotionClient(ask)


@pytest.mark.parametrize(
    ("patience_s", "text"),
    [
        (60, "installed on a, b, c; not installed on nodes that are not responding: d"),
        (0, "installed on a; not installed within 0 s on b, c; not installed on nodes that are not responding: d"),
    ],
)
def test_sync_to_cluster_waits_for_the_living_and_says_who_has_the_net(monkeypatch, tmp_path, patience_s, text):
    monkeypatch.setattr(promotion_orders, "POLL_S", 0)
    node = a_node([(("a",), ("b", "c", "d")), (("a", "b"), ("c", "d")), (("a", "b", "c"), ("d",))])
    monkeypatch.setattr(operations, "find_running_node", lambda *_: asyncio.sleep(0, node))
    section = PromotionSettings.model_construct(distribution_timeout_seconds=patience_s)
    found = asyncio.run(
        operations.wait_for_champion_install(settings(tmp_path).model_copy(update={"promotion": section}), KEY, A)
    )
    assert found == text


def test_sync_to_cluster_without_a_cluster_or_champion_says_so(tmp_path, monkeypatch):
    alone = asyncio.run(operations.wait_for_champion_install(settings(tmp_path), KEY, A))
    assert alone == "no node is running here, so the net is only in this folder"

    async def ask(*_: object) -> dict[str, object]:
        raise RequestError("it is unknown", 409, code="conflict")

    monkeypatch.setattr(operations, "find_running_node", lambda *_: asyncio.sleep(0, PromotionClient(ask)))
    found = asyncio.run(operations.wait_for_champion_install(settings(tmp_path), KEY, A))
    assert found == f"nothing was distributed: {A[:16]} is not the champion of {GAME}"


def test_champions_are_those_of_all_games_that_a_node_knows():
    cluster = ClusterLookup(NodeTarget())
    nets = [SimpleNamespace(game="square8_2p", role="champion"), SimpleNamespace(game="hex8_3p", role="candidate")]
    vars(cluster).update(_status={"champions": {"hex8_2p": {}}}, nets=nets)
    assert cluster.games_with_champion == ("hex8_2p", "square8_2p")


def test_a_remote_node_that_is_down_is_not_replaced_by_a_local_one(tmp_path):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        http = NodeHttp(f"http://127.0.0.1:{unused.getsockname()[1]}")
        with pytest.raises(NodeNotRunningError):
            asyncio.run(operations.rollback(settings(tmp_path), RollbackRequest(model_id=GAME), http))
    assert not list(tmp_path.iterdir())


def test_a_short_silence_while_a_leader_is_elected_ends_no_request(monkeypatch):
    monkeypatch.setattr(promotion_orders, "POLL_S", 0)
    request = PromotionRequest(model_path="a.pth", board_type="hex8", num_players=2)
    done = PromotionTicket(number=1, request=request, progress=TicketStatus.DONE, result=PROMOTED).model_dump(
        mode="json"
    )
    answers: list[dict[str, object] | Exception] = [
        PromotionTicket(number=1, request=request).model_dump(mode="json"),
        RequestError("the cluster has no known leader right now", 503),
        NodeUnreachable("no node answers"),
        done,
    ]

    async def ask(*_: object) -> dict[str, object]:
        answer = answers.pop(0)
        if isinstance(answer, Exception):
            raise answer
        return answer

    assert asyncio.run(PromotionClient(ask).promote(request, lambda _: None)) == PROMOTED


# ---- duties ----


@pytest.mark.parametrize(("duty", "kept"), [(EVERYTHING, 1), (EVALUATION, 0), (REQUESTED_PROMOTIONS, 0)])
def test_a_node_that_only_judges_starts_no_selfplay_that_a_loop_has_left(tmp_path, duty, kept):
    world = GauntletState()
    world.do(Enqueue(task=SelfplayTask(game=GAME, model="heuristic", sims=1), priority=50))

    async def main() -> int:
        consensus = LocalConsensus(StateMachine(), None)
        launcher = LocalLauncher(tmp_path, tmp_path)
        folder = NodeFolder(tmp_path)
        pipeline = lone_pipeline(
            settings(tmp_path),
            folder,
            NodeSession(OwnMemberFields(session=1), lambda: START, EventRouter("n", "1", lambda: START)),
            consensus,
            launcher,
            duty=duty,
        )
        names = set(pipeline.supervisor.status())
        assert ("QUEUE_POPULATOR" in names, "TRAINING_COORDINATOR" in names) == (bool(kept), bool(kept))
        assert {"DISPATCHER", "JOB_MANAGER", "MODEL_DISTRIBUTION", "PROMOTION_DESK"} <= names
        assert ("FEEDBACK_LOOP" in names) == (duty != REQUESTED_PROMOTIONS)
        return len(pipeline._filter_dispatchable(world.state).jobs.active)

    assert asyncio.run(main()) == kept


def test_the_daemon_without_a_loop_is_a_node_that_judges(tmp_path):
    said: list[str] = []

    async def main() -> None:
        task = asyncio.create_task(daemon.run_or_watch_promotions(settings(tmp_path), 0.05, said.append))
        async with asyncio.timeout(DEADLINE_S):
            while len(said) < 2 and not task.done():  # noqa: ASYNC110 - nobody tells
                await asyncio.sleep(0.01)
        task.cancel()
        await asyncio.wait([task])

    asyncio.run(main())
    assert said[0] == f"no loop is running here: testing and promoting nets of {GAME}; press Ctrl-C to stop"
    assert said[1].startswith("jobs: none")


def test_a_net_without_a_named_game_is_promoted_in_its_own(monkeypatch, tmp_path):
    asked, key = [], ConfigKey.parse("square8_2p")
    monkeypatch.setattr(command, "promote_net", lambda _settings, request, **_: asked.append(request.config_key) or 0)
    net = saved_net(tmp_path, 1, key=key).path
    assert CliRunner().invoke(app, ["promote", "--candidate", str(net), "--data-dir", str(tmp_path)]).exit_code == 0
    assert asked == [key]
