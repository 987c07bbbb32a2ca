"""Every command and Python snippet of the five documents runs as printed against a real three-node cluster.

`NOT_RUN` and `INVALID_PYTHON` are the exceptions. The five slowest snippets run only with RINGRIFT_TEST_SCALE=2.
"""

import asyncio
import filecmp
import json
import re
import shlex
import shutil
import signal
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
import yaml

from managers.events.catalog import make_event_by_name
from p2p import client
from p2p.client.documented import DEPRECATED, IMPORTS, MODULES, SCRIPTS
from ringrift_core.config.environment import VARIABLES
from ringrift_core.config.loading import load_settings
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import expert_net_path
from tests.conformance.documented_cluster import (
    COMMAND_TIMEOUT_S,
    GAME,
    NODES,
    OTHER_GAME,
    OWNER,
    PEERS,
    START_LOOP,
    START_PEER,
    DocumentedCluster,
)
from tests.conformance.snippets import DOCUMENTS, Snippet, commands, find_snippet, read_snippets
from tests.deploy.fake_grafana import TOKEN, FakeGrafana
from tests.soak.debian import LOOP, NODE, SERVICES
from tests.support.builders.training_shards import shard
from tests.support.system.skips import slow
from tests.support.system.waiting import DEADLINE_S, until, wait_until
from tests.tidy import ROOT

MIGRATION_GUIDE = ROOT / "docs/guide/migration.md"  # lists the names of p2p.client
NOT_RUN = {
    **dict.fromkeys((*LOOP, *SERVICES, NODE), "needs root and systemd; tests/soak/debian.py runs it as printed"),
    "./setup_node_resilience_macos.sh": "needs macOS; tests/deploy/test_services.py runs it with a fake launchctl",
    "nvidia-smi --query-gpu": "needs a GPU, and is not part of RingRift",
}
INVALID_PYTHON = "await wait_for_model_distribution("  # `python -c` has no top-level await
COVERED = [START_LOOP, START_PEER]  # `covers` adds the others
TEXT = "\n".join(DOCUMENTS)
MODEL = "models/my_model.pth"

soak_only = slow("plays 50 games or trains a net", scale=2)


def covers(*fragments: str):
    """Run a test once for each fragment, with the `snippet` that contains it."""
    COVERED.extend(fragments)
    return pytest.mark.parametrize("snippet", fragments, indirect=True)


def covers_with(expectations: dict[str, object]):
    """Like `covers`, and also pass what is `expected` of each snippet."""
    COVERED.extend(expectations)
    cases = list(expectations.items())
    return pytest.mark.parametrize(("snippet", "expected"), cases, indirect=["snippet"], ids=list(expectations))


@pytest.fixture
def snippet(request) -> Snippet:
    return find_snippet(request.param)


@pytest.fixture(scope="module")
def new_cluster(tmp_path_factory):
    cluster = DocumentedCluster(tmp_path_factory.mktemp("documents"))
    shard(cluster.checkout / "data/shards" / GAME, created_at=datetime.now(UTC))
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("RINGRIFT_P2P_URL", cluster.url)
        patch.syspath_prepend(ROOT)
        try:
            cluster.start_nodes()
            yield cluster
        finally:
            client.get_router().close()
            cluster.end()


@pytest.fixture(scope="module")
def cluster(new_cluster):
    """The same cluster, with a champion."""
    new_cluster.add_champion()
    return new_cluster


# ---- coverage ----


def test_every_snippet_is_run_or_is_a_listed_exception():
    assert len(DOCUMENTS) == 5
    assert {find_snippet(fragment) for fragment in (*COVERED, *NOT_RUN)} == read_snippets()
    assert all(find_snippet(command).text == command for command in (*LOOP, *SERVICES, NODE))


def test_every_import_is_in_the_table():
    table = {row.documented_name for row in IMPORTS}
    for module, several, one in re.findall(r"from (app[\w.]+) import (?:\(([^)]*)\)|([\w, ]+))", TEXT):
        assert {f"{module}.{name}" for name in re.findall(r"\w+", re.sub(r"#.*", "", several or one))} <= table


def test_every_script_and_module_is_in_the_table():
    table = {row.documented_name.rpartition("/")[2] for row in (*MODULES, *SCRIPTS, *DEPRECATED)}
    assert set(re.findall(r"[\w.-]+\.(?:py|sh)\b", TEXT)) <= table
    assert [row for row in SCRIPTS if not (ROOT / row.documented_name).is_file()] == []


def test_every_variable_is_in_the_table_of_the_environment():
    names = set(re.findall(r"\b(?:RINGRIFT_|USE_P2P_|P2P_ORCH)[A-Z0-9_]*[A-Z0-9]\b", TEXT))
    assert len(names) > 20
    assert names <= set(VARIABLES)


def test_commands_are_split_as_bash_does():
    block = "# no command\n\na 'b\n c' \\\n  d\nfor x in 1; do\n  y\ndone\n./z <node-id>\n"
    assert list(commands(block)) == ["a 'b\n c' \\\n  d", "for x in 1; do\n  y\ndone", "./z <node-id>"]


# ---- gauntlets: they come first, because a champion would add 64 qualification games to each ----


@soak_only
@covers("--games 50 --dry-run")
def test_a_dry_run_plays_the_requested_games(new_cluster, snippet):
    new_cluster.write_net(MODEL)
    output = new_cluster.run_shell(snippet, exit_code=1)
    assert re.search(r"(?m)^random +50 ", output), output
    assert "would not be promoted" in output


@soak_only
@covers('"gauntlet_games": 50')
def test_the_route_plays_the_requested_games(new_cluster, snippet):
    new_cluster.write_net(MODEL)
    number = re.search(r'"number":(\d+)', new_cluster.run_shell(snippet))[1]
    path = f"/admin/promote/{number}"
    result = wait_until(lambda: new_cluster.request(OWNER, path=path).get("result"), limit_s=280, poll_s=0.5)
    assert result["met"][0]["games"] == 50


@soak_only
@covers("await controller.evaluate_and_promote(")
def test_the_controller_plays_the_requested_games(new_cluster, snippet, capsys):
    new_cluster.write_net(MODEL)
    assert new_cluster.run_python(snippet)["result"].met[0].games == 50
    assert "Promotion failed: " in capsys.readouterr().out


@pytest.fixture(scope="module")
def candidate_output(new_cluster) -> str:
    new_cluster.write_net("new_model.pt")
    return new_cluster.run_shell(find_snippet("--candidate new_model.pt"), exit_code=1)


@covers("--candidate new_model.pt")
def test_a_candidate_plays_a_gauntlet(snippet, candidate_output):
    assert re.search(r"(?m)^random +\d", candidate_output)


@covers_with(
    {
        "jq '.recent_events": "EVALUATION_COMPLETED",
        'grep -i "gauntlet" logs': "gauntlet",
        'grep "run_gauntlet"': "run_gauntlet",
        "ctrl.last_evaluation": "promoted=False",
    }
)
def test_the_diagnosis_finds_the_gauntlet(new_cluster, candidate_output, snippet, expected):
    wait_until(lambda: expected in new_cluster.run_shell(snippet), lambda: new_cluster.run_shell(snippet), poll_s=1)


@covers('grep -i "distribution"', 'grep -i "gauntlet.*exception')
def test_the_diagnosis_finds_no_errors(new_cluster, candidate_output, snippet):
    assert new_cluster.run_shell(snippet) == ""


@soak_only
@pytest.mark.timeout(COMMAND_TIMEOUT_S)
@covers("--games 50 --sync-to-cluster")
def test_a_strong_net_passes_its_gauntlet_and_reaches_all_nodes(new_cluster, snippet):
    new_cluster.request(OWNER, "POST", "/admin/config", {"set": {"evaluation.games_max": 400}})
    shutil.copyfile(expert_net_path(ConfigKey.parse(GAME)), new_cluster.checkout / MODEL)
    new_cluster.run_shell(snippet)
    for node in NODES:
        installed = new_cluster.folder / node / f"models/canonical_{GAME}.pth"
        assert filecmp.cmp(installed, new_cluster.checkout / MODEL, shallow=False)


# ---- status and control ----


@covers_with(
    {
        "curl http://localhost:9090/health": ['"status":"ok"'],
        "curl http://localhost:8770/health": ['"status":"ok"'],
        "curl http://localhost:8770/status": NODES,
        "master_loop.py --status": [GAME],
        "launch_daemons.py --status": ["JOB_REAPER", "running"],
        "jq '.promotion_status'": ["last_evaluation"],
        "jq '.model_distribution'": NODES,
        "jq '.daemons.MODEL_DISTRIBUTION'": ['"state": "running"'],
        "availability = check_model_availability(": [f"{node}: OK" for node in NODES],
        """canonical_hex8_2p.pth"}'""": NODES,
        "for node in $(": [f'"node_id":"{node}"' for node in PEERS],
        "ls -la models/": ["ringrift_best_hex8_2p.pth -> canonical_hex8_2p.pth"],
        "torch.load(": ["Trained: 2026-01-01", "Elo: 1500.5"],
    }
)
def test_a_query_prints_the_state_of_the_cluster(cluster, snippet, expected):
    output = cluster.run_shell(snippet)
    assert all(text in output for text in expected), output


@covers_with({"master_loop.py --watch": (GAME, 0), "model_promotion_manager.py --daemon": ("watching it", 130)})
def test_a_watcher_runs_until_it_is_interrupted(cluster, snippet, expected, tmp_path):
    (text, exit_code), log = expected, tmp_path / "output"
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)  # a child would inherit an ignored SIGINT
    process = cluster.spawn(snippet, log)
    signal.signal(signal.SIGINT, previous)
    try:
        wait_until(lambda: text in log.read_text(), log.read_text, process=process)
        process.send_signal(signal.SIGINT)
        assert process.wait(DEADLINE_S) == exit_code
    finally:
        process.kill()
        process.wait()


@covers_with({"unified_ai_loop.py --halt": True, "unified_ai_loop.py --resume": False})
def test_halt_and_resume_reach_all_nodes(cluster, snippet, expected):
    if not expected:
        assert cluster.request(OWNER, "POST", "/admin/halt", {"reason": "test setup"})["changed"]
    try:
        assert cluster.run_shell(snippet).endswith("halted\n" if expected else "resumed\n")
        cluster.until(lambda statuses: all(bool(status["halt"]) == expected for status in statuses))
    finally:
        cluster.request(OWNER, "POST", "/admin/resume", {})


@covers("export RINGRIFT_EXTRACTED_LOOPS", "export RINGRIFT_DEBUG", "export RINGRIFT_DISABLE_LOCAL_TASKS")
def test_an_exported_variable_is_accepted(cluster, snippet):
    name = re.search(r"RINGRIFT_\w+", snippet.text)[0]
    value = cluster.run_shell(Snippet("bash", f"{snippet.text}; printenv {name}")).strip()
    loaded = load_settings(environment={name: value})
    assert not loaded.remarks
    assert loaded.settings.monitoring.debug == (name == "RINGRIFT_DEBUG")
    assert loaded.settings.node.disable_local_tasks == (name == "RINGRIFT_DISABLE_LOCAL_TASKS")


@covers("hco.check_node_health(")
def test_a_peer_is_healthy(cluster, snippet):
    assert cluster.run_python(snippet, node_id=PEERS[0])["health"].status == "healthy"


@covers("./install-grafana-dashboard.sh")
def test_the_dashboard_is_installed(cluster, snippet):
    with FakeGrafana() as grafana:
        cluster.run_shell(snippet, subfolder="deploy", GRAFANA_URL=grafana.url, GRAFANA_TOKEN=TOKEN)
    assert list(grafana.dashboards) == ["unified-ai-loop"]


@covers("create_rollback_alert_rules()")
def test_the_alert_rules_are_written(cluster, snippet):
    cluster.run_python(snippet)
    (group,) = yaml.safe_load((cluster.folder / "rollback.yml").read_text())["groups"]
    alerts = {rule["alert"] for rule in group["rules"]}
    assert alerts == {"ModelRollbackTriggered", "MultipleRollbacksDetected", "EloDegradation"}


# ---- daemons ----


def is_running(daemon: str) -> bool:
    return client.get_daemon_manager().get_daemon_status(daemon).state == "running"


def stop_daemon(daemon: str) -> None:
    asyncio.run(client.get_daemon_manager().stop(daemon))
    wait_until(lambda: not is_running(daemon))


@covers_with(
    {
        "launch_daemons.py --all": "JOB_REAPER",
        "launch_daemons.py --sync": "SHARD_SYNC",
        "launch_daemons.py --training-only": "TRAINING_COORDINATOR",
        "manager.start(DaemonType.AUTO_SYNC)": "AUTO_SYNC",
    }
)
def test_a_stopped_daemon_is_started(cluster, snippet, expected):
    stop_daemon(expected)
    (cluster.run_shell if snippet.language == "bash" else cluster.run_python)(snippet)
    wait_until(lambda: is_running(expected))


@covers("await adapter.run()")
def test_an_adapter_keeps_its_daemon_running(cluster, snippet):
    async def run_until_restarted():
        async with asyncio.TaskGroup() as tasks:
            adapter = tasks.create_task(eval(cluster.compile_python(snippet), {}))
            await until(lambda: is_running("DISTILLATION"), poll_s=0.1)
            assert adapter.cancel()

    stop_daemon("DISTILLATION")
    asyncio.run(run_until_restarted())


# ---- events ----


@covers("my_handler)")
def test_the_router_subscribes_and_publishes(cluster, snippet):
    received = []
    variables = {"DataEventType": client.DataEventType, "my_handler": received.append, "payload": {"config": GAME}}
    router = cluster.run_python(snippet, **variables)["router"]
    assert "TRAINING_STARTED" in [event.type for event in router.get_recent_events()]
    router.publish("SELFPLAY_COMPLETE", {"config": GAME, "games_completed": 1})
    wait_until(lambda: received)


@covers("DataEventType.YOUR_EVENT")
def test_a_handler_receives_a_custom_event(cluster, snippet):
    received = []
    bus = cluster.run_python(snippet, self=SimpleNamespace(_on_your_event=received.append))["bus"]
    bus.publish(client.DataEventType.YOUR_EVENT, {"count": 3})
    assert wait_until(lambda: received)[0].payload["count"] == 3


@covers('@bus.subscribe("training.completed")')
def test_a_decorated_handler_receives_its_topic(cluster, snippet):
    lines = []
    event = make_event_by_name("TRAINING_COMPLETED", {"config": GAME}, "test", 0.0)
    cluster.run_python(snippet, event=event, print=lines.append)
    assert GAME in wait_until(lambda: lines)[0]


@covers('source="training_daemon"')
def test_a_published_event_reaches_the_node(cluster, snippet):
    cluster.run_python(snippet, DataEventType=client.DataEventType)
    assert "training_daemon" in [event.source for event in client.get_router().get_recent_events()]


@covers("router.get_recent_events(")
def test_recent_events_are_listed(cluster, snippet, capsys):
    client.publish("TRAINING_STARTED", {"config": GAME}, "debugger")
    cluster.run_python(snippet, get_router=client.get_router)
    assert "TRAINING_STARTED from debugger" in capsys.readouterr().out


@covers("# Old imports still work")
def test_the_old_names_give_the_same_router(cluster, snippet):
    assert cluster.run_python(snippet)["get_event_coordinator"]() is client.get_router()


# ---- sync ----


@covers("facade.sync_games(", 'await sync("all")', "await trigger_data_sync(")
def test_a_sync_succeeds(cluster, snippet):
    result = cluster.run_python(snippet)["result"]
    assert result.success, result


@covers("daemon.trigger_urgent_sync(")
def test_an_urgent_sync_is_accepted(cluster, snippet):
    cluster.run_python(snippet, config_key=GAME)


@covers("await rsync.sync(")
def test_rsync_copies_a_folder(cluster, snippet):
    (cluster.checkout / "games").mkdir()
    (cluster.checkout / "games/game.json").write_text("{}")
    assert cluster.run_python(snippet)["result"].success
    assert (cluster.folder / PEERS[0] / "games/game.json").read_text() == "{}"


@covers(INVALID_PYTHON)
def test_waiting_for_distribution_works_where_await_is_allowed(cluster, snippet, capsys):
    assert "'await' outside function" in cluster.run_shell(snippet, exit_code=1)
    cluster.run_python(Snippet("python", shlex.split(snippet.text)[-1]))
    assert capsys.readouterr().out == "Distribution complete\n"


# ---- promotion and rollback ----


@covers("auto_promote.py --force")
def test_a_forced_promotion_reaches_all_nodes(cluster, snippet):
    digest = cluster.write_net(MODEL)
    cluster.run_shell(snippet)
    cluster.wait_for_champion(digest)


def replace_champion(cluster) -> str:
    """Promote a new net; returns the digest of the previous champion."""
    previous = cluster.request(OWNER)["champions"][GAME]["sha256"]
    cluster.add_champion()
    return previous


RESTORE = ("cp models/backup/", "ln -sf canonical", '"force": true')
ROLLBACK = ("model_promotion_manager.py --rollback", "cat data/rollback_history.json")
COVERED += [*RESTORE, *ROLLBACK]


def test_a_backup_is_restored_on_all_nodes(cluster):
    previous = replace_champion(cluster)
    for fragment in RESTORE:
        cluster.run_shell(find_snippet(fragment))
    cluster.wait_for_champion(previous)


def test_a_rollback_reaches_all_nodes_and_the_history(cluster):
    roll_back, show_history = map(find_snippet, ROLLBACK)
    previous = replace_champion(cluster)
    cluster.run_shell(roll_back)
    cluster.wait_for_champion(previous)
    latest = json.loads(cluster.run_shell(show_history))[0]
    assert (latest["model_id"], latest["success"]) == (GAME, True)


@covers("registry = ModelRegistry()")
def test_the_rollback_manager_restores_version_3(cluster, snippet):
    digests = [cluster.add_champion(OTHER_GAME) for _ in range(4)]
    variables = cluster.run_python(snippet)
    assert variables["result"].success, variables["result"]
    assert [(event.from_version, event.to_version) for event in variables["history"]] == [(4, 3)]
    cluster.wait_for_champion(digests[2], OTHER_GAME)


@covers("thresholds = RollbackThresholds(")
def test_the_rollback_manager_takes_thresholds(cluster, snippet):
    classes = {"RollbackManager": client.RollbackManager, "RollbackThresholds": client.RollbackThresholds}
    variables = cluster.run_python(snippet, registry=client.ModelRegistry(cluster.checkout / "models"), **classes)
    assert variables["manager"].should_rollback(GAME)[0] is False


# ---- the tables of the migration guide ----


def read_replacements(heading: str) -> list[str]:
    """The code in the second column of the table below a heading."""
    section = MIGRATION_GUIDE.read_text("utf-8").partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    cells = [line.split(" | ")[1] for line in section.splitlines() if line.startswith("| `")]
    assert cells
    return [code.replace("\\|", "|") for cell in cells for code in re.findall("`([^`]+)`", cell)]


def test_the_status_filters_of_the_migration_guide_give_values(cluster):
    (cluster.checkout / "status.json").write_text(json.dumps(cluster.request(cluster.request(OWNER)["leader_id"])))
    for query in read_replacements("Status fields"):
        output = cluster.run_shell(Snippet("bash", f"jq -c {shlex.quote(query)} status.json"))
        assert output.partition("\n")[0] not in {"", "null"}, query


def test_the_metrics_of_the_migration_guide_exist(cluster):
    exposition = cluster.run_shell(Snippet("bash", f"curl -s {cluster.url}/metrics"))
    names = set(re.findall(r"ringrift_\w+", " ".join(read_replacements("Metrics"))))
    assert names <= set(re.findall(r"(?m)^# TYPE (\S+)", exposition))


# ---- jobs ----


@soak_only
@covers("cb = CircuitBreaker(")
def test_a_net_is_trained_behind_the_circuit_breaker(cluster, snippet):
    result = cluster.run_python(snippet, trigger_training=client.trigger_training)["result"]
    assert result.success, result


@covers("self.job_manager.run_gpu_selfplay_job(")
def test_the_managers_queue_jobs(cluster, snippet):
    """The last test, because its jobs keep the node busy."""
    log = cluster.checkout / "logs/coordination.log"
    offset = len(log.read_text())
    arguments = {"node": OWNER, "config": GAME, "config_key": GAME, "cluster_manifest": None}
    cluster.run_python(snippet, self=client.P2POrchestrator(), **arguments)
    queued = re.compile(r"job_queued .* job=(selfplay|training)-")
    wait_until(lambda: queued.findall(log.read_text(), offset) == ["selfplay", "training"])
