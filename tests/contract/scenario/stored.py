"""An operator's scripts, at a node that starts on the data of a release (see `history`).

The node is halted. Nets 2 to 5 were promoted, net 5 was rolled back to net 4, and a trained candidate was rejected.
Since 0.4.0 there are also cluster settings, a finished experiment, the uploaded net 7 and a backup.
"""

import base64
import json
from hashlib import sha256
from operator import itemgetter
from pathlib import Path

from tests.contract.scenario.history import HEX8
from tests.contract.scenario.research import cluster_research
from tests.contract.user import ADMIN_TOKEN, CLUSTER_TOKEN, IDLE, NODE_OPTIONS, poll

ROLLBACK = "success from_sha256 to_sha256 reason"
# A guest gets its first job after half a lease, and the stored games are enough for a short training only.
SETTINGS = "--set jobs.lease_seconds=6 --set training.steps=4"
REQUEST = "request.force request.reason request.model_path"


def run(user):
    with user.node(f"{IDLE} {SETTINGS}") as node:
        user.follow(monitoring, jobs, models, files, access)
        if user.has("0.4.0"):
            user.follow(cluster_settings, experiments, named_nets, curves, cluster_research)
        user.follow(promotions, rollbacks, events, version_numbers)
        if user.has("0.2.0"):
            user.follow(recorded_games, tokens, invited_guest)
        user.observe("SIGTERM", None, {"exit": node.stop()})
    user.follow(stopped_node)
    if user.has("0.4.0"):
        user.follow(backups)


def observe_champion(user, note):
    """Which net is installed as champion, once the node's cached list of nets agrees."""

    def installed():
        return sha256(Path("node/models/canonical_hex8_2p.pth").read_bytes()).hexdigest()

    user.fetch("/models", lambda body: (installed(), "champion") in map(itemgetter("sha256", "role"), body["models"]))
    user.observe("champion", installed(), values=".", note=note)


def monitoring(user):
    user.fetch("/status", lambda body: body["model_distribution"][user.names["net4"]]["nodes"])
    user.get("/health", values="status")
    user.get("/status", values="form node_id role leader_id cluster_id voters halt.reason champions.hex8_2p.sha256")
    user.get("/status?peers=full", values="alive_peers", types=False)
    user.get("/nodes", values="nodes[].node_id nodes[].voter nodes[].alive nodes[].public_key")
    user.get("/cluster/who")
    user.get("/cluster/voters", values="leader_id voters[].node")
    user.get("/config", values="settings.games settings.profile settings.promotion.auto_promote", types=False)
    user.metrics()
    if user.has("0.2.0"):
        user.get("/advice")
    if user.has("0.3.0"):
        user.get("/curves?game=hex8_2p")


def jobs(user):
    user.get("/jobs?status=ended", values="jobs[].id jobs[].kind jobs[].status")
    for kind in ("selfplay", "training", "gauntlet"):
        user.get(f"/jobs/${kind}", values="id kind game status node attempts")
    user.get("/jobs?kind=training&status=ended&game=hex8_2p&limit=1", values="jobs[].id", types=False)
    if user.has("0.2.0"):
        user.get("/jobs/$training/log")
        user.get("/jobs/$training/curve")
        user.run("ringrift-p2p jobs log $training --data-dir node")
        user.post("/admin/jobs/$training/cancel")


def models(user):
    nets = user.get("/models?game=hex8_2p")["models"]
    user.observe("nets", sorted(net["sha256"] for net in nets), values=".")
    for net in ("net3", "net4", "net5", "candidate"):
        user.get(f"/models/${net}", values="sha256 version status role arch size_bytes parent path", types=False)
    user.get("/elo?game=hex8_2p", values="" if user.has("0.4.0") else "games.hex8_2p[].elo")
    user.get("/admin/rollback/hex8_2p", values="should_rollback")
    if user.has("0.2.0"):
        user.get("/models/$candidate/gate", values="outcome")
        user.get("/models/$net2/gate")
        user.get("/models/$candidate/lineage")


def files(user):
    user.get("/manifest?kind=net", token=ADMIN_TOKEN)
    user.get("/blobs/$net4", token=ADMIN_TOKEN, headers={"Range": "bytes=0-3"}, values=".")
    user.get("/blobs/$net4/chunks", token=ADMIN_TOKEN)
    user.get(f"/blobs/{'0' * 64}", token=ADMIN_TOKEN)
    user.get("/blobs/$net4", token=CLUSTER_TOKEN, note="cluster token")
    user.get("/blobs/$net4", note="local user")
    user.get("/manifest", note="local user", types=False)
    if user.has("0.3.0"):
        user.get("/champions/$net4")
        user.get("/champions/$net2")


def access(user):
    user.post("/admin/halt", token=None, note="no token")
    user.post("/admin/halt", token="wrong-token-0123456789", note="wrong token")
    user.post("/admin/halt", token=CLUSTER_TOKEN, note="cluster token")
    user.post("/admin/halt", {"reason": "again"}, values="changed")
    for path in ("/status", "/metrics", "/health", "/config"):
        user.get(path, protocol="HTTP/1.0", note="HTTP/1.0", types=False)
    user.get("/status", headers={"X-Forwarded-For": "192.0.2.1"}, note="through a proxy", types=False)
    user.post("/session", {"token": ADMIN_TOKEN}, token=None, values="principal")
    cookie = {"Cookie": user.last_headers["Set-Cookie"].partition(";")[0]}
    user.get("/admin/daemons", headers=cookie, types=False)
    user.request("DELETE", "/session", headers=cookie, values="ended")


def cluster_settings(user):
    user.get("/config", values="settings.training.weight_decay", types=False)
    user.get("/config/cluster", values="writable")
    revisions = user.get("/config/history")["revisions"]
    revision = next(revision for revision in revisions if revision["reason"] == "more decay")
    user.observe("the release's revision", revision, values="revision at by source changes[].key changes[].after")
    change = {"set": {"training.weight_decay": 0.002}}
    user.post("/admin/config", change, token=None, note="no token")
    user.post("/admin/config", change | {"revision": 1})
    user.post("/admin/config", change, values="changed changes[].key changes[].before changes[].after")
    user.post("/admin/config/undo", values="changed changes[].after")


def experiments(user):
    values = "name kind status winner variants[].verdict variants[].games variants[].wins"
    user.get("/experiments", values="experiments[].id")
    user.get("/experiments/1", values=values)
    user.get("/experiments/99")
    user.run("ringrift experiment show 1 --json --data-dir node", values=values)


def named_nets(user):
    user.get("/models/$net7", values="name note role arch")
    content = user.get("/models/$net7/file").encode("latin-1")
    user.observe("the served file", sha256(content).hexdigest(), values=".")
    user.run("ringrift-p2p models download seven -o seven.pth --data-dir node")
    user.observe("the downloaded file", sha256(Path("seven.pth").read_bytes()).hexdigest(), values=".")
    user.post("/admin/models/$net3/label", {"name": "seven"})


def curves(user):
    user.get("/curves/hex8_2p", values="game runs[].steps")
    columns = user.get("/curves/hex8_2p/csv").splitlines()[0].split(",")
    user.observe("CSV columns", dict.fromkeys(columns, ""))
    user.get("/curves/hex8_2p/tensorboard")
    user.run("ringrift-p2p curves --game hex8_2p --json --data-dir node", values="runs[].steps", types=False)


def promotions(user):
    request = {"model_path": "models/net9.pth", **HEX8}
    ticket = user.post("/admin/promote", request | {"force": True, "reason": "nightly build"}, values=REQUEST)
    user.names["number"] = ticket["number"]
    numbers = [listed["number"] for listed in user.fetch("/admin/promote")["requests"]]
    user.observe("an accepted request is listed at once", ticket["number"] in numbers, values=".")
    user.get("/admin/promote/$number", until=lambda body: body["result"] or body["error"],
             values=f"{REQUEST} error result.promoted result.how result.sha256 result.replaces")  # fmt: skip
    user.get("/admin/promote/1", values="result.sha256", types=False)
    user.get("/admin/promote/77")
    user.get("/admin/promote")
    observe_champion(user, "after the promotion")
    user.post("/admin/distribute-model", request, until=lambda body: not body["missing"], values="game nodes missing")
    user.post("/admin/rollback/hex8_2p/baseline", {"metrics": {"elo": 1500.0}}, values="metrics.elo")


def rollbacks(user):
    game = {"model_id": "hex8_2p"}
    user.names["version"] = user.fetch("/models/$net9")["version"]
    user.post("/admin/rollback", '{"model_id": "hex8_2p", "to_version": $version}')
    if user.has("0.2.0"):
        user.names["unknown"] = "0" * 64
        for net in ("$net9", "$candidate", "$unknown"):
            user.post("/admin/rollback", game | {"to_sha256": net})
    user.post("/admin/rollback", game | {"to_version": 77})
    user.post("/admin/rollback", {"model_id": "square8_2p"})
    user.call("RollbackManager().rollback_model('hex8_2p', to_version=$version)", values="success")
    user.run("ringrift promote --rollback --game hex8_2p --to-version $version --data-dir node")
    observe_champion(user, "after refused rollbacks")
    user.post("/admin/rollback", game | {"reason": 'it\'s "weak"'}, values=ROLLBACK)
    observe_champion(user, "after the rollback")


def events(user):
    for kind, values in (("MODEL_PROMOTED", "payload.model_sha256"), ("MODEL_ROLLED_BACK", "payload.reason")):
        page = user.fetch(f"/events?types={kind}", lambda body: body["events"])
        user.observe(f"latest {kind}", page["events"][-1], values=f"type payload.config_key {values}")


def version_numbers(user):
    """Net 3 is the second in the node's registry, but a version is the number that a net carries."""
    values = "from_version to_version from_sha256 to_sha256 reason"
    listed = user.get("/admin/rollback", until=lambda body: len(body["rollbacks"]) > 1)["rollbacks"]
    user.observe("the release's rollback in /admin/rollback", listed[-1], values=values, types=False)
    file = Path("node/data/rollback_history.json")
    stored = poll(lambda: json.loads(file.read_text()), lambda entries: len(entries) > 1)
    user.observe("the release's rollback in rollback_history.json", stored[-1], values=values)
    user.call("ModelRegistry('node/models').find('$net3').version", values=".")
    user.run("ringrift promote --rollback --game hex8_2p --to-version 2 --json --data-dir node", values="to_sha256")
    observe_champion(user, "after --to-version 2")
    if user.has("0.2.0"):
        user.post("/admin/rollback", {"model_id": "hex8_2p", "to_sha256": "$net5"}, values="success to_sha256")


def recorded_games(user):
    user.get("/games?kind=selfplay", until=lambda body: body["games"], values="games[].id games[].winner")


def tokens(user):
    user.get("/admin/tokens", values="tokens[].node")
    created = user.post("/admin/tokens", {"for_s": 3600})
    user.names["invited"] = created["tokens"][0]["node"]
    user.post("/admin/nodes/$invited/remove", values="node done")
    if user.has("0.3.0"):
        user.get("/session", token="$view_token", values="principal")
        user.get("/config", token="$view_token")
        user.post("/admin/resume", token="$view_token")
        user.run("ringrift-p2p tokens revoke $viewer --json --data-dir node", values="done")
        user.get("/status", token="$view_token", note="revoked")


def invited_guest(user):
    """A guest joins with a token of the release while training and canary jobs, which precede selfplay, are waiting."""
    token = json.loads(base64.urlsafe_b64decode(user.names["guest_token"].removeprefix("rr1.") + "=="))
    token["contacts"] = [{"node": "one", "address": f"127.0.0.1:{user.port}"}]  # the port differs in every run
    user.names["guest_token"] = "rr1." + base64.urlsafe_b64encode(json.dumps(token).encode()).decode().rstrip("=")
    user.run("ringrift-p2p tokens use $guest_token --data-dir guest")
    user.post("/admin/resume", values="changed")
    user.names["queued"] = user.post("/admin/train", HEX8)["job"]
    command = f"ringrift-p2p --data-dir guest --port {user.second_port} {NODE_OPTIONS} {SETTINGS} --set node.cores=1"
    with user.start(command, {"RINGRIFT_CLUSTER_AUTH_TOKEN": ""}):
        assigned = user.fetch("/jobs?node=$guest", lambda body: body["jobs"])["jobs"]
        user.observe("the guest trains or tests nets", any(job["kind"] != "selfplay" for job in assigned), values=".")
        user.post("/admin/halt", {"reason": "done"}, values="changed")
        user.post("/admin/nodes/$guest/drain", values="node")
    user.post("/admin/jobs/$queued/cancel", {"reason": "not needed"}, values="status", types=False)


def backups(user):
    """The backup was written by the release."""
    user.run("ringrift backup backup --verify --json")
    user.call("len(ringrift.load_samples('backup', 'hex8_2p', max_games=2))", values=".")
    user.run("ringrift restore backup --data-dir restored")
    user.run("ringrift loop --status --json --data-dir restored", values="champions.hex8_2p.sha256", types=False)
    min(Path("backup").rglob("*.npz")).unlink()
    user.run("ringrift backup backup --verify", note="a shard is missing")


def stopped_node(user):
    user.run("ringrift loop --status --json --data-dir node", values="running node_id halt.reason", types=False)
    user.run("ringrift loop --resume --json --data-dir node", values="changed")
    user.run("ringrift shards ls node/data/shards/hex8_2p --json", values="shards[].games")
