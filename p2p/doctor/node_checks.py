"""Checks of a node: settings, ports, tokens, its folder, the running node, its peers. Pure functions."""

from collections.abc import Sequence

from managers.runtime.condition import Condition, Severity, sort_by_severity
from managers.state.records.members import member_removal_advice
from p2p.auth.expiry_warnings import format_utc_time
from p2p.auth.private_files import EXPOSED_ADVICE
from p2p.doctor.check_result import fail, ok, warn
from p2p.doctor.facts import (
    DataFolderFacts,
    ListenHostAndTlsFacts,
    PeerFacts,
    PortFacts,
    RunningNodeFacts,
    SettingsFacts,
    TokenFacts,
)
from p2p.doctor.machine_checks import CLOCK_FAIL_S, CLOCK_WARN_S, RETRY, report_probe_failure
from p2p.node.settings_conflicts import IGNORED_ADVICE
from ringrift_core.config.address_parsing import is_loopback_host

TOKEN_CHARS_MIN = 16
MAKE_TOKEN = "(umask 077; head -c 24 /dev/urandom | base64 > admin.token)"  # noqa: S105 - a command
OWN_PORT = "node.port"  # a node can work without its other ports


def check_settings(facts: SettingsFacts) -> Condition:
    """Whether the settings can be read, and which of them are ignored or questionable."""
    if facts.trouble:
        return fail("settings", facts.trouble, "fix the invalid setting; the remaining checks use the default settings")
    if facts.running_error:
        return warn("settings", f"those of the running node could not be checked: {facts.running_error}", RETRY)
    if facts.remarks:
        return warn("settings", "; ".join(facts.remarks), "fix or remove the ignored settings")
    return ok("settings", "readable")


def check_settings_conflicts(running: RunningNodeFacts | None, peers: Sequence[PeerFacts]) -> list[Condition]:
    """Local settings that differ from the cluster's, on running nodes or on one that is about to join."""
    conflicts = {} if running is None else dict(running.settings_conflicts)
    if peer := next((peer for peer in peers if peer.settings_conflict), None):
        conflicts[f"the settings here differ from those at {peer.address}: {peer.settings_conflict}"] = IGNORED_ADVICE
    return [warn("cluster settings", text, advice) for text, advice in conflicts.items()]


def check_port(facts: PortFacts) -> Condition:
    """Whether a node can listen on a port, or does so already."""
    name = f"port {facts.port}"
    critical = facts.setting == OWN_PORT
    report = fail if critical else warn
    flag = "--port" if critical else f"--set {facts.setting}=PORT"
    if facts.state == "ours":
        return ok(name, "in use by this node")
    if facts.state == "taken":
        owner_note = f" ({facts.by})" if facts.by else ""
        advice = f"find the process with: ss -ltnp sport = :{facts.port}; or choose another {flag}"
        return report(name, f"in use by another process{owner_note}", advice)
    if facts.state == "forbidden":
        return report(name, "this user is not allowed to listen on it", f"use a {flag} of 1024 or higher")
    if facts.state == "elsewhere":
        text = f"{facts.host} is not an address of this machine"
        return fail(name, text, "use --host 0.0.0.0, or an address listed by `ip address`")
    return ok(name, "free")


def check_token(facts: TokenFacts, listening: ListenHostAndTlsFacts) -> Condition:
    """Whether a token exists where one is needed, is long enough, and cannot be read by others."""
    name = f"{facts.name} token"
    is_exposed = not is_loopback_host(listening.host)
    if facts.trouble:
        return fail(name, f"{facts.source}: {facts.trouble}", f"create one with: {MAKE_TOKEN}")
    if not facts.source and is_exposed:
        return _report_missing_token(facts.name, listening)
    if not facts.source:
        return ok(name, "not set (not needed: only this machine can connect)")
    if facts.chars < TOKEN_CHARS_MIN:
        text = f"{facts.source}: {facts.chars} characters"
        return fail(name, text, f"a token needs at least {TOKEN_CHARS_MIN} characters; create one with: {MAKE_TOKEN}")
    if facts.readable_by_others:
        return fail(name, f"{facts.source}: readable by other users", EXPOSED_ADVICE)
    if facts.conflict:
        return warn(name, "set twice", facts.conflict)
    if is_exposed and not listening.tls:
        text = f"{facts.source}: set, but sent over plain HTTP to {listening.host}"
        return warn(name, text, "use --tls-cert and --tls-key, or listen on 127.0.0.1 behind a tunnel")
    return ok(name, f"{facts.source}: set")


def _report_missing_token(kind: str, listening: ListenHostAndTlsFacts) -> Condition:
    """The result for a missing token on a node that other machines can reach."""
    name = f"{kind} token"
    if kind == "cluster":
        return ok(name, "not set: no other node can join")
    if listening.now:
        return ok(name, "not set in the doctor's environment, but the running node has one")
    text = f"not set, but the node would listen on {listening.host}"
    return fail(name, text, f"set RINGRIFT_ADMIN_TOKEN, or use --admin-token-file; create one with: {MAKE_TOKEN}")


def check_tls(facts: ListenHostAndTlsFacts) -> Condition:
    """Whether the TLS certificate and its key can be used, and for how long."""
    if facts.tls_trouble:
        return fail("tls", facts.tls_trouble, "use a PEM certificate and its matching key")
    if conditions := sort_by_severity(facts.conditions):
        report = fail if conditions[0].severity is Severity.CRITICAL else warn
        return report("tls", "; ".join(condition.message for condition in conditions), conditions[0].remedy)
    until = "" if facts.valid_until is None else f", valid until {format_utc_time(facts.valid_until)}"
    return ok("tls", f"certificate and key match{until}" if facts.tls else "none: plain HTTP")


def check_running_node(facts: RunningNodeFacts | None) -> Condition:
    """The health of the node that runs in the folder."""
    if facts is None:
        return ok("node", "no node is running in this folder")
    name = f"{facts.node_id or 'a node'} (process {facts.pid})"
    if facts.trouble:
        advice = "check logs/coordination.log, then restart the node"
        return fail("node", f"{name} is not responding: {facts.trouble}", advice)
    if facts.health == "failing":
        return fail("node", f"{name} is failing: {'; '.join(facts.reasons)}", "see logs/coordination.log")
    if facts.waits:
        advice = (
            "start the other nodes, or fix the problem above; if it can never join that cluster, run: "
            "ringrift voters forget-id"
        )
        return warn("node", f"{name} is not in a cluster yet: it is waiting {facts.waits}", advice)
    if facts.health == "halted":
        advice = "resume with: ringrift loop --resume --data-dir DIR (the node's folder)"
        return warn("node", f"{name} is halted", advice)
    if facts.reasons:
        return warn("node", f"{name} is running, but reports: {'; '.join(facts.reasons)}", "see logs/coordination.log")
    return ok("node", f"{name} is healthy")


def check_state_log(facts: DataFolderFacts) -> Condition:
    """Whether the replicated state can be read back."""
    if facts.trouble:
        return _report_unreadable_folder("log", facts)
    if facts.log_trouble:
        return fail("log", facts.log_trouble, "restore raft/ from a backup; otherwise saved changes will be lost")
    if facts.damaged:
        return warn("log", "; ".join(facts.damaged), "an older snapshot is used instead: check the disk")
    if facts.untrue:
        text = "; ".join(f"{node} has reported implausible data, {reason}" for node, reason in facts.untrue.items())
        return warn("log", text, f"start the node and {member_removal_advice(next(iter(facts.untrue)))}")
    if facts.held:
        return ok("log", "in use by a running node")
    if not facts.used:
        return ok("log", "none yet: no node has run in this folder")
    return ok("log", "readable" if facts.records is None else f"readable, {facts.records} records")


def _report_unreadable_folder(check: str, facts: DataFolderFacts) -> Condition:
    if facts.timed_out:
        return report_probe_failure(check, facts)
    return fail(check, f"the folder cannot be read: {facts.trouble}", "make the folder readable by this user")


def check_model_files(facts: DataFolderFacts) -> Condition:
    """Whether the files of the nets match their digests, and the champions are installed."""
    if facts.trouble:
        return _report_unreadable_folder("models", facts)
    if facts.faults:
        worst = next((fault for fault in facts.faults if fault.severity is Severity.CRITICAL), facts.faults[0])
        more = f", and {len(facts.faults) - 1} more like it" if len(facts.faults) > 1 else ""
        return worst.model_copy(update={"message": f"{worst.message}{more}"})
    if facts.not_installed:
        advice = "start the node: it will install the champion automatically"
        return warn("models", "; ".join(facts.not_installed), advice)
    return ok("models", "all checksums match" if facts.used else "none yet")


def check_peer(facts: PeerFacts) -> Condition:
    """Whether another node can be reached, is healthy, and has the same time."""
    name = f"peer {facts.address}"
    if not facts.connects:
        advice = "start that node, open its port, or correct the address"
        return fail(name, f"cannot be reached: {facts.trouble}", advice)
    if facts.trouble:
        advice = "correct the address, or check what is listening there"
        return fail(name, f"did not return a valid RingRift response: {facts.trouble}", advice)
    ahead = facts.ahead_s
    if ahead is not None and abs(ahead) >= CLOCK_WARN_S:
        text = f"its clock is {abs(ahead):.0f} s {'ahead' if ahead > 0 else 'behind'}"
        report = fail if abs(ahead) >= CLOCK_FAIL_S else warn
        return report(name, text, "synchronize both clocks with a time server (chrony, systemd-timesyncd)")
    if facts.health == "failing":
        return warn(name, "responds, but is failing", "see its logs/coordination.log")
    if facts.timed_out:
        return warn(name, "responds, but its cluster and settings could not be checked: the request timed out", RETRY)
    return ok(name, f"responds{f', {facts.health}' if facts.health else ''}")


def check_peers(facts: Sequence[PeerFacts], own: str = "") -> list[Condition]:
    """Check each peer, and whether all are in one cluster; `own` is the cluster of the node that runs in the folder."""
    results = [check_peer(peer) for peer in facts]
    clusters: dict[str, list[str]] = {own: ["this node"]} if own else {}
    for peer in facts:
        if peer.cluster:
            clusters.setdefault(peer.cluster, []).append(peer.address)
    if len(clusters) > 1:
        text = "; ".join(f"{', '.join(addresses)} in {cluster}" for cluster, addresses in clusters.items())
        advice = (
            "clusters are never merged: remove one cluster's nodes from the peers; if a node has adopted a "
            "cluster id but not joined yet, run `ringrift voters forget-id` on that node"
        )
        results.append(fail("clusters", text, advice))
    return results
