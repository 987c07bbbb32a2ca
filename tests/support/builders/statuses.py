"""Builds cluster statuses without a cluster."""

from managers.report.diagnostics.advice import NO_MACHINES, MachineAnalysis, list_problems
from managers.report.diagnostics.advice_records import AdviceRow
from managers.report.diagnostics.problems import derive_conditions
from managers.report.node_status import StatusInputs, build_node_status
from managers.report.status_records import ChampionStatus, GameStatus, NodeRow, NodeStatus
from managers.runtime.condition import Condition, ConditionType, dedupe_conditions
from managers.runtime.unschedulable_reasons import INSUFFICIENT_MEMORY
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from tests.support.builders.cluster_state import GAME, digest, single_node

HOUR_S = 3600.0
NOW = 1_766_205_480.0  # 20 December 2025, 04:38 UTC
PLAIN = build_node_status(
    StatusInputs(single_node().state, Settings(node=NodeSettings(node_id="gpu-1")), NOW, (GAME,), running=True)
)


def champion_status(hours: float, **more: object) -> ChampionStatus:
    """A champion that has been there for so many hours."""
    fields: dict[str, object] = {
        "sha256": digest(4), "version": 4, "kind": "gate", "since": NOW - hours * HOUR_S, "reason": "it passed",
        "elo": 1312.4, "elo_margin": 24.0, "elo_at_start": 1300.0, "win_rates": (), "previous": digest(3),
        "elo_scale": "ladder",
    }  # fmt: skip
    if more.get("kind", "gate") == "gate" and "plateau_since" not in more:  # its promotion was a measured gain
        fields |= dict.fromkeys(("improved_at", "plateau_since"), more.get("since", fields["since"]))
    return ChampionStatus.model_validate({**fields, **more})


def game_status(name: str = GAME, hours: float | None = None, **more: object) -> GameStatus:
    """A configuration with a champion that is so old, or with none."""
    found = None if hours is None else champion_status(hours)
    return PLAIN.games[0].model_copy(update={"game": name, "champion": found, "selfplay_share": None, **more})


def node_row(name: str, **more: object) -> NodeRow:
    """Another node, which works."""
    fields: dict[str, object] = {
        "node_id": name, "self": False, "session": int(1000 * (NOW - 100 * HOUR_S)), "cores": 4, "gpus": 0,
        "memory_bytes": 0, "alive": True, "draining": False, "joined_at": 0.0, "public_key": "", "versions": None,
    }  # fmt: skip
    return NodeRow.model_validate({**fields, **more})


def status(*games: GameStatus, **more: object) -> NodeStatus:
    """The status of a node that has run for 100 hours."""
    peers = more.get("peers", ())
    assert isinstance(peers, tuple)
    own = PLAIN.self.model_copy(update={"cores": 4})
    fields = {
        "self": own, "games": games or (game_status(),), "uptime_s": 100 * HOUR_S, "peers": peers,
        "alive_peer_count": sum(it.alive for it in peers),
    }  # fmt: skip
    return with_conditions(PLAIN.model_copy(update={**fields, **more}))


def with_conditions(status: NodeStatus) -> NodeStatus:
    """A status with the conditions that a node would derive from its other fields."""
    stuck = [
        Condition(
            type=ConditionType.WORK_STUCK,
            reason=INSUFFICIENT_MEMORY if row.lacks_memory else "",
            message=row.why,
            game=row.game,
            subject=row.what,
        )
        for row in status.waits
        if row.is_trouble
    ]
    conditions = dedupe_conditions((*status.conditions, *derive_conditions(status, stuck)))
    return status.model_copy(update={"conditions": tuple(conditions)})


def build_advice_rows(status: NodeStatus, machines: MachineAnalysis = NO_MACHINES) -> tuple[AdviceRow, ...]:
    """The rows for everything that is wrong, without the limit of `build_advice`."""
    return tuple(entry.row for entry in list_problems(status, machines))
