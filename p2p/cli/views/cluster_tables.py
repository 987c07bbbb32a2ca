"""Renders the responses of a node as tables and lines for a terminal."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from statistics import fmean

from managers.cluster.usage_records import RESOURCES
from managers.report.learning.records import ModelRow
from managers.report.status_records import DaemonRow, JobStatusRow, NodeRow
from managers.report.text_format import format_short_duration
from managers.state.printable_line import one_line
from p2p.api.schemas.responses import NodeUsageRow
from p2p.cli.views.responsive_table import TerminalTable
from p2p.cli.views.status import format_bundled_result
from p2p.cli.views.values import LINE_CHARS_MAX, to_local_datetime
from p2p.membership.voters.records import VoterRow, VotersResponse
from ringrift_core.evaluation.ratings.estimates import format_elo
from ringrift_core.units import GIB, MIB

UNKNOWN = "unknown"
DIGEST_CHARS = 10
LISTED_MAX = 30  # larger clusters are summarized instead of listed
CAUSES_MAX = 50  # lines in the table of slowdowns; the dashboard has all
USAGE_HEADINGS = ("CPU", "memory", "disk", "GPU")
NUMERIC_COLUMNS = ("cores", *USAGE_HEADINGS)


def jobs_table(jobs: Iterable[JobStatusRow], total: int) -> TerminalTable:
    """Build the table of jobs. Its last row counts the jobs that are not listed."""
    table = TerminalTable("job", "game", "status", "node", "attempts", "left", "details")
    for job in jobs:
        time_left = None if job.left_s is None else format_short_duration(job.left_s)
        table.add_row(job.id, job.game, job.status, job.node, job.attempts, time_left, job.progress or job.reason)
    if total > len(table.rows):
        table.add_row(f"and {total - len(table.rows)} more")
    return table


def nodes_table(nodes: Iterable[NodeRow], usage: Mapping[str, NodeUsageRow]) -> TerminalTable:
    """Build the table of members, with the leader and the voters first."""
    headings = ("node", "state", "role", "version", "address", "cores", *USAGE_HEADINGS, "jobs")
    table = TerminalTable(*headings, right=NUMERIC_COLUMNS)
    roles = {node: row.role for node, row in usage.items()}
    for node in sorted(nodes, key=lambda node: (roles.get(node.node_id) != "leader", not node.voter, node.node_id)):
        job_counts = usage[node.node_id].jobs if node.node_id in usage else {}
        jobs = ", ".join(f"{count} {kind}" for kind, count in sorted(job_counts.items()))
        table.add_row(
            f"{node.node_id} (this one)" if node.self else node.node_id,
            _describe_node_state(node),
            roles.get(node.node_id, "voter" if node.voter else None),
            node.versions and node.versions.ringrift,
            node.addresses[0] if node.addresses else None,
            node.cores,
            *_format_mean_usage([node], usage),
            jobs or None,
        )
    return table


def _describe_node_state(node: NodeRow) -> str:
    if not node.alive:
        return "down" if node.heard_ago_s is None else f"down for {format_short_duration(node.heard_ago_s)}"
    state = "draining" if node.draining else "up"
    return f"{state}, no new jobs: {node.unfit}" if node.unfit else state


def _format_mean_usage(nodes: Iterable[NodeRow], usage: Mapping[str, NodeUsageRow]) -> Iterator[str | None]:
    """Yield the mean use of each resource on the machines that are up."""
    samples = [dict(usage[node.node_id].now) for node in nodes if node.alive and node.node_id in usage]
    for resource in RESOURCES:
        values = [sample[resource] for sample in samples if sample[resource] is not None]
        yield f"{fmean(values):.0f}%" if values else None


def hardware_groups_table(nodes: Iterable[NodeRow], usage: Mapping[str, NodeUsageRow]) -> TerminalTable:
    """Build a table that groups machines with the same hardware, the largest group first."""
    groups: dict[tuple[str, int, int], list[NodeRow]] = {}
    for node in nodes:
        groups.setdefault((node.hardware, node.cores, node.gpus), []).append(node)
    headings = ("machines", "up", "hardware", "cores each", "GPUs each", "games per hour", *USAGE_HEADINGS)
    table = TerminalTable(*headings, right=NUMERIC_COLUMNS)
    for (hardware, cores, gpus), group in sorted(groups.items(), key=lambda entry: -len(entry[1])):
        alive_count = sum(node.alive for node in group)
        games = f"{sum(node.games_per_h or 0.0 for node in group):.0f}"
        table.add_row(
            len(group), alive_count, hardware or UNKNOWN, cores, gpus, games, *_format_mean_usage(group, usage)
        )
    return table


def render_members(
    nodes: Sequence[NodeRow], usage: Mapping[str, NodeUsageRow], *, list_all: bool = False
) -> list[TerminalTable | str]:
    """Render the output of `ringrift nodes`.

    A large cluster lists only its leader, its voters and the nodes with a problem, and groups all by hardware.
    """
    if list_all or len(nodes) <= LISTED_MAX:
        all_tables = (nodes_table(nodes, usage), gpus_table(nodes), slowdown_causes_table(nodes))
        return [table for table in all_tables if table is not None]

    problem_nodes = [
        node
        for node in nodes
        if not node.alive or node.draining or node.unfit or any(gpu.trouble for gpu in node.gpu_devices)
    ]
    leaders = {name for name, row in usage.items() if row.role == "leader"}
    listed_names = leaders | {node.node_id for node in problem_nodes[:LISTED_MAX]}
    listed_nodes = [node for node in nodes if node.voter or node.node_id in listed_names]
    tables = (
        nodes_table(listed_nodes, usage) if listed_nodes else None,
        gpus_table(listed_nodes),
        slowdown_causes_table(nodes),
        hardware_groups_table(nodes, usage),
    )
    summary = (
        f"{len(nodes)} nodes; unresponsive, draining or unable to work: {len(problem_nodes)}. "
        "Use --all to list every node."
    )
    return [summary, *(table for table in tables if table is not None)]


def gpus_table(nodes: Iterable[NodeRow]) -> TerminalTable | None:
    """Build the table of GPUs. Returns None if no node reports any."""
    table = TerminalTable("node", "GPU", "name", "load", "memory in use", "jobs")
    for node in nodes:
        for gpu in node.gpu_devices:
            load = UNKNOWN if gpu.busy_percent is None else f"{gpu.busy_percent:.0f} %"
            memory = UNKNOWN
            if gpu.memory_bytes is not None and gpu.memory_free_bytes is not None:
                used_bytes = gpu.memory_bytes - gpu.memory_free_bytes
                memory = f"{used_bytes / GIB:.1f} of {gpu.memory_bytes / GIB:.1f} GiB"
            jobs = gpu.trouble or ", ".join(gpu.jobs) or None
            table.add_row(node.node_id, gpu.index, gpu.name, load, memory, jobs)
    return table if table.rows else None


def slowdown_causes_table(nodes: Iterable[NodeRow]) -> TerminalTable | None:
    """Build the table of reasons why machines play less than they should. Returns None if there are none."""
    table = TerminalTable("node", "games per hour", "expected", "why")
    for node in nodes:
        for cause in node.causes[: CAUSES_MAX - len(table.rows)]:
            rates = (None if rate is None else f"{rate:.0f}" for rate in (node.games_per_h, node.expected_per_h))
            table.add_row(node.node_id, *rates, cause.text)
    return table if table.rows else None


def format_voters_summary(response: VotersResponse) -> list[str]:
    """Return the lines that are printed above the table of voters."""
    leader = "no leader" if response.leader_id is None else f"leader {response.leader_id}"
    term = "" if response.term is None else f"term {response.term}, "
    numbers = f"{term}epoch {response.epoch}, seq {response.seq}, version {response.version}"
    heading = f"{leader}, {numbers}, cluster {response.cluster_id or 'none'}, as seen by {response.node_id}"
    lines = [one_line(heading, LINE_CHARS_MAX)]
    if not response.voters:
        lines.append("single-node cluster: no voting needed")
    if response.trouble:
        lines.append(f"this node cannot change the cluster's state: {response.trouble}")
    if response.waits_for:
        lines.append(f"waiting {response.waits_for}")
    return lines


def voters_table(voters: Iterable[VoterRow]) -> TerminalTable:
    """Build the table of voters."""
    table = TerminalTable("node", "place", "connected", "missing for", "epoch", "seq", "version", "trouble")
    for voter in voters:
        connected = {True: "yes", False: "no", None: None}[voter.connected]
        missing = None if voter.missing_s is None else f"{voter.missing_s:.0f} s"
        table.add_row(
            voter.node, voter.place, connected, missing, voter.epoch, voter.seq, voter.version, voter.trouble or None
        )
    return table


def models_table(models: Iterable[ModelRow]) -> TerminalTable:
    """Build the table of nets."""
    table = TerminalTable("game", "version", "sha256", "role", "status", "vs bundled", "Elo", "made", "MiB", "name")
    for model in models:
        elo = None if model.elo is None else format_elo(model.elo, None, model.elo_bound, model.elo_scale)
        result = format_bundled_result(model.vs_bundled)
        digest = model.sha256[:DIGEST_CHARS]
        size = f"{model.size_bytes / MIB:.1f}"
        date = to_local_datetime(model.at).strftime("%Y-%m-%d %H:%M")
        version = model.bundled_name or model.version
        table.add_row(model.game, version, digest, model.role, model.status, result, elo, date, size, model.name)
    return table


def daemons_table(daemons: Mapping[str, DaemonRow]) -> TerminalTable:
    """Build the table of a node's services."""
    table = TerminalTable("daemon", "state", "critical", "restarts", "last error")
    for name, daemon in daemons.items():
        table.add_row(name, daemon.state, "yes" if daemon.critical else "", daemon.restarts, daemon.last_error)
    return table
