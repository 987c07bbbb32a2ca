"""Requests, commands and calls of `p2p.client` at a node that starts in an empty folder."""

from pathlib import Path

from tests.contract.scenario.history import HEX8, write_net
from tests.contract.scenario.serve import moves
from tests.contract.scenario.stored import ROLLBACK, observe_champion
from tests.contract.user import ADMIN_TOKEN

NODE = "--json --data-dir node"


def run(user):
    with user.node():
        user.follow(routes, bad_requests, published_events, promote_command, commands, python_client)
        user.follow(dashboard, play, members, rental, backups)
        user.follow(lessons, moves)
        user.follow(machine_views, net_transfers, cluster_settings, experiments)
        user.follow(summary)
    user.follow(without_node)


def routes(user):
    user.get("/health", values="status")
    user.get("/config")
    user.get("/openapi.json", values="openapi", types=False)
    user.get("/admin/daemons", values="daemons.JOB_REAPER.state")
    user.post("/admin/daemons/JOB_REAPER/restart", values="name")
    user.get("/admin/scheduling", values="nodes[].next_config")
    user.post("/admin/jobs/cleanup", values="removed")
    user.post("/admin/export", HEX8, values="games")
    user.post("/admin/halt", {"reason": "the fan is loud"}, values="changed")
    user.get("/health", until=lambda body: body["status"] != "ok", values="status", note="halted")
    user.post("/admin/resume", values="changed")
    user.post("/admin/resume", values="changed", note="again")
    user.post("/admin/sync", {"what": "all"}, values="done files")
    user.get("/admin/sync")
    user.get("/session", values="principal")
    user.get("/health/")
    user.post("/admin/notify/test", values="deliveries")
    user.run(f"ringrift-p2p notify test {NODE}")
    user.run("ringrift-p2p incidents --url $url")
    user.get("/livez", values="status")
    user.get("/readyz", values="status")
    user.run("ringrift-p2p probe --url $url")
    user.run("ringrift-p2p probe --live --url $url")


def bad_requests(user):
    for path in ("/nowhere", "/jobs/none", "/jobs?limit=0", "/jobs?status=none", "/jobs?x=1", "/models/00000000",
                 "/models/xyz", "/models?game=hex9_2p", "/events?since=abc", "/events?types=NONE",
                 "/admin/rollback/hex9_2p", "/admin/promote/x"):  # fmt: skip
        user.get(path)
    user.get("/status", headers={"Host": "other.example"}, note="another host")
    user.post("/status")
    user.post("/session", {"token": "wrong-token-0123456789"}, token=None)
    user.post("/admin/halt", "{")
    user.post("/admin/halt", {"unknown": 1})
    user.post("/admin/promote", {"board_type": "hex8"})
    user.post("/admin/promote", {"model_path": "models/none.pth", **HEX8})
    user.post("/admin/distribute-model", {"model_path": "models/none.pth"})
    user.post("/admin/rollback", {"model_id": "hex8_2p"})
    user.post("/admin/rollback/hex8_2p/baseline", {"metrics": {"elo": 1.0}})
    user.post("/admin/sync", {"what": "nothing"})
    user.post("/admin/daemons/NONE/restart")
    user.post("/admin/daemons/JOB_REAPER/none")
    user.post("/events", {"type": "NONE"})
    user.post("/events", {"type": "TRAINING_COMPLETED", "payload": {"unknown": 1}})
    user.post("/admin/train", HEX8)
    user.post("/admin/tokens", {"uses": 0})
    user.post("/admin/jobs/none/cancel")
    user.post("/admin/nodes/none/drain")
    user.get("/games/none")
    user.post("/admin/selfplay", {**HEX8, "node": "none"})
    user.run(f"ringrift-p2p nodes unretire none {NODE}")


def published_events(user):
    user.post("/events", {"type": "training.completed", "payload": {"config": "square8_2p"}, "source": "mine"})
    path = "/events?since=0&types=TRAINING_COMPLETED"
    user.get(path, until=lambda body: body["events"], values="events[].source events[].payload.config_key gap")
    user.get(path, headers={"Accept": "text/event-stream"}, values="type source", note="stream")
    user.run(f"ringrift-p2p events --type TRAINING_COMPLETED {NODE}", values="type source")


def promote_command(user):
    for version in (1, 2):
        write_net(user, version)
    user.post("/admin/promote", {"model_path": "models/net1.pth", **HEX8, "dry_run": True}, values="dry_run")
    user.run(f"ringrift promote --force --model node/models/net1.pth --game hex8_2p --reason first {NODE}",
             values="promoted how sha256 replaces")  # fmt: skip
    user.run(f"ringrift promote --rollback --game hex8_2p {NODE}", note="no former champion")
    user.call("PromotionController().force('models/net2.pth', 'hex8', 2, 'second')", values="promoted sha256 replaces")
    user.run(f"ringrift promote --rollback --to-version 1 --reason weak {NODE}", values=f"{ROLLBACK} to_version")
    observe_champion(user, "after the rollback")
    user.run(f"ringrift promote --force --model none.pth --game hex8_2p {NODE}")


def commands(user):
    user.run(f"ringrift-p2p status {NODE}", values="form node_id running", types=False)
    user.run("ringrift-p2p status --url $url")
    user.run(f"ringrift-p2p jobs {NODE}", volatile="jobs")
    user.run(f"ringrift-p2p nodes {NODE}", values="nodes[].node_id", types=False)
    user.run(f"ringrift-p2p models {NODE}", values="models[].sha256 models[].version models[].role")
    user.run(f"ringrift-p2p voters {NODE}", values="leader_id")
    user.run(f"ringrift-p2p voters list {NODE}", values="leader_id", types=False)
    user.run(f"ringrift-p2p config {NODE}", values="settings.games", types=False)
    user.run("ringrift-p2p config training.passes --data-dir node")
    user.run("ringrift-p2p config training.none --data-dir node")
    user.run(f"ringrift daemons {NODE}", values="daemons.JOB_REAPER.state", types=False)
    user.run(f"ringrift daemons JOB_REAPER restart {NODE}", values="name")
    user.run(f"ringrift daemons NONE restart {NODE}")
    user.run("ringrift daemons JOB_REAPER restart --url $url", environment={"RINGRIFT_ADMIN_TOKEN": "x" * 20})
    user.run(f"ringrift sync all {NODE}", values="done files")
    user.run(f"ringrift loop --halt --reason fan {NODE}", values="changed")
    user.run(f"ringrift loop --resume {NODE}", values="changed")
    user.run("ringrift-p2p voters recover --yes --data-dir node", note="while the node is running")


def python_client(user):
    user.call("status()", values="form node_id", types=False)
    user.call("PromotionController().last_evaluation")
    user.call("RollbackManager().should_rollback('hex8_2p')", values="0")
    user.call("RollbackManager().get_rollback_history('hex8_2p', 10)", values="[].from_sha256 [].to_sha256 [].reason")
    user.call("RollbackManager().set_baseline('hex8_2p', {'elo': 1.0})")
    user.call("RollbackManager().rollback_model('hex8_2p', to_version=77)", values="success")
    user.call("RollbackManager().should_rollback('hex9_2p')")
    user.call("get_daemon_manager().get_daemon_status(DaemonType.JOB_REAPER)")
    user.call("LoopManager().get_loop_status('JobReaperLoop')")
    user.call("get_health_check_orchestrator().check_node_health('one')", volatile="checks")
    user.call("get_health_check_orchestrator().check_node_health('none')")
    user.call("wait_for_model_distribution('canonical_hex8_2p.pth', timeout=60)")
    user.call("check_model_availability('canonical_hex8_2p.pth')", values=".")
    user.call("SyncFacade().sync_games(config_key='hex8_2p')", values="done files")
    user.call("emit_training_completed('hex8_2p', source='mine', steps=3)", types=False)
    user.call("publish('TRAINING_COMPLETED', {'unknown': 1}, 'mine')")


def dashboard(user):
    for path in ("/", "/dashboard", "/dashboard/main.js", "/dashboard/vendor/preact.mjs", "/dashboard/none.js"):
        user.get(path)


def play(user):
    user.get("/play/players?game=hex8_2p")
    game = user.post("/play", {"game": "hex8_2p", "seats": [{"who": "person"}] * 2}, until=bool, values="to_move")
    user.names["play"] = game["id"]
    user.post("/play/$play/ply", {"text": "P 0,0 2"}, values="plies[].text phase to_move")
    user.post("/play/$play/ply", {"text": "P 9,9 1"})
    user.post("/play/$play/undo", values="plies", types=False)
    user.get("/play/$play", values="phase to_move thinking", types=False)
    user.get("/play")
    user.post("/play/$play/hint")
    user.post("/play/$play/save", note="not finished")
    user.post("/play/$play/takeback")
    user.post("/play/$play/ply", {"text": "P 0,0 1"}, types=False)
    user.post("/play/$play/resign", values="winner reason", types=False)
    user.names["saved"] = user.post("/play/$play/save", values="kind winner")["id"]
    user.get("/games/$saved", values="winner plies[].text")
    user.post("/reviews/$saved", until=lambda body: body["progress"] == 1)
    user.post("/puzzles/$saved", until=lambda body: body["progress"] == 1)
    user.request("DELETE", "/play/$play", values="ended")
    user.get("/play/$play", note="ended")
    user.get("/games/live")
    user.get("/games/live/0123456789abcdef~one")
    user.get("/models/$net1/against/$net2")


def lessons(user):
    user.names["lesson"] = user.get("/lessons", values="lessons.0.id")["lessons"][0]["id"]
    user.post("/lessons/$lesson", values="verdict")
    user.post("/lessons/none")


def members(user):
    user.post("/admin/nodes/one/pause", {"for_s": 60}, values="node")
    user.post("/admin/nodes/one/drain", note="the only node")
    user.post("/admin/nodes/one/resume", values="node done")
    user.post("/admin/nodes/one/remove", note="the only node")
    for action in ("pause one --for 1h", "drain one", "resume one", "remove none"):
        user.run(f"ringrift-p2p nodes {action} {NODE}", values="node")
    user.names["invited"] = user.run(f"ringrift-p2p tokens create --for 1h {NODE}")["tokens"][0]["node"]
    user.run(f"ringrift-p2p tokens list {NODE}", values="tokens[].node")
    user.run(f"ringrift-p2p tokens revoke $invited {NODE}", values="node done")
    user.run("ringrift-p2p tokens use rr1.none --data-dir guest")
    user.run(f"ringrift-p2p jobs cancel none {NODE}")


def rental(user):
    """Without the key of a provider."""
    user.get("/costs")
    user.post("/admin/budget", {"budget_dollars": 40})
    user.run(f"ringrift-p2p rent {NODE}")


def backups(user):
    user.run("ringrift report report.html --data-dir node")
    user.run(f"ringrift backup backup {NODE}")
    user.run("ringrift restore backup --data-dir restored")
    user.run("ringrift loop --status --json --data-dir restored", values="champions.hex8_2p.sha256", types=False)
    user.run("ringrift restore backup --data-dir node", note="not empty")


def cluster_settings(user):
    user.post("/admin/config", {"set": {"training.steps": 800}, "reason": "longer runs"})
    user.get("/config", values="settings.training.steps", types=False)
    user.post("/admin/config", {"set": {"training.steps": -1}})
    user.post("/admin/config", {"set": {"node.port": 1}})
    user.post("/admin/config/undo")
    user.post("/admin/config/games", {"game": "hex8_3p", "action": "add"})
    user.get("/config/cluster", values="revision")
    user.get("/config/history")
    Path("loop.yaml").write_text("training: {passes: 3}\n")
    user.run("ringrift-p2p config convert loop.yaml")
    for action in ("set training.steps=900", "set training.steps=-1", "unset training.steps", "undo", "diff loop.yaml",
                   "apply loop.yaml", "history", "add-game square8_2p", "pause-game square8_2p",
                   "resume-game square8_2p", "remove-game hex8_3p"):  # fmt: skip
        user.run(f"ringrift-p2p config {action} {NODE}")
    values = "settings.training.steps settings.training.passes settings.games"
    user.get("/config", values=values, types=False, note="after the commands")


def experiments(user):
    user.post("/admin/experiments", {"players": ["heuristic:64", "random"], "games": 100_000}, values="id status kind",
              volatile="jobs")  # fmt: skip
    user.post("/admin/experiments/1/cancel", values="status", volatile="jobs")
    user.get("/experiments", volatile="experiments[].jobs")
    user.get("/experiments/1", values="winner")
    user.post("/admin/experiments/1/adopt")
    user.post("/admin/experiments/1/undo")
    for action in ("match expert random --dry-run", "train --set seed=2", "list", "show 1", "cancel 1", "adopt 1",
                   "undo 1"):  # fmt: skip
        user.run(f"ringrift experiment {action} {NODE}")


def net_transfers(user):
    write_net(user, 9)
    user.run(f"ringrift-p2p models upload node/models/net9.pth {NODE}", values="name status")
    user.run(f"ringrift-p2p models label $net9 --name nine --note zeros {NODE}", values="name note")
    user.run("ringrift-p2p models download $net9 -o nine.pth --data-dir node")
    user.run("ringrift publish champions --data-dir node")
    user.names["upload"] = user.post("/admin/uploads", {"size_bytes": 10}, values="received_bytes")["id"]
    user.post("/admin/uploads/$upload?offset=0", "12345", values="received_bytes")
    user.post("/admin/uploads/$upload/complete")
    user.request("DELETE", "/admin/uploads/$upload", token=ADMIN_TOKEN)
    user.post("/admin/uploads", {"size_bytes": 1 << 31})
    user.post("/admin/models", {"game": "hex8_2p", "model_path": "net9.pth"}, until=lambda body: body["done"])
    user.post("/admin/models/$net9/label", {"note": ""}, values="name note")
    user.post("/admin/models/$net9/dry-run")
    user.post("/models/$net9/fetch", values="done")
    user.get("/models/00000000/file")
    for path in ("/curves/hex8_2p", "/curves/hex8_2p/csv", "/curves/hex9_2p/tensorboard"):
        user.get(path)
    user.run(f"ringrift-p2p curves {NODE}", values="game")


def machine_views(user):
    for path in ("/usage", "/nodes/one/usage", "/nodes/one/log", "/nodes/none/log", "/jobs/none/log-tails"):
        user.get(path)
    user.run(f"ringrift-p2p nodes log one {NODE}", values="node")


def summary(user):
    user.get("/summary?period=12h", values="period cost.stage", types=False)
    user.run(f"ringrift status --summary --period all {NODE}", values="period cost.stage", types=False)


def without_node(user):
    user.run("ringrift-p2p status --url $url")
    user.run("ringrift-p2p status --data-dir node")
    user.run("ringrift loop --watch --data-dir node")
    user.call("status()")
    user.run("ringrift-p2p voters forget-id --data-dir node", note="with a log")
    user.run("ringrift-p2p voters leave --yes --data-dir node")
    user.run("ringrift-p2p voters forget-id --data-dir node")
