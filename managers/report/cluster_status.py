"""Builds the status of the cluster: nodes, champions, ratings, installed nets and requests to promote; pure."""

from collections.abc import Iterable, Iterator, Mapping

from managers.cluster.download_reports import ChampionInstallReports, PendingNetDownload
from managers.cluster.game_rates import NodeThroughput
from managers.cluster.hardware_reports import NodeVersions
from managers.cluster.heartbeat_table import EMPTY_SNAPSHOT, NodesSnapshot
from managers.deciders.learning.traffic_budgets import should_install_champions
from managers.deciders.learning.training_coordinator import gauntlet_options
from managers.deciders.scheduling.node_selector import NodeSelector
from managers.deciders.sync_strategy import get_selected_strategy
from managers.promotion.records import PromotionTicket
from managers.promotion.request_tickets import list_tickets
from managers.promotion.results import last_evaluation
from managers.report import status_records
from managers.report.learning.listings import rated_digests
from managers.state.cluster_state import SMALL_CLUSTER_MAX, ClusterState
from managers.state.records.learners import Learner, NetStatus
from managers.state.records.rating_lookups import elo_at_promotion
from ringrift_core.config.schema import Settings
from ringrift_core.evaluation.elo_conversion import to_multiplayer_win_rate
from ringrift_core.game.config_key import ConfigKey

WAITING = (NetStatus.PASSED, NetStatus.CANDIDATE)  # nearest to promotion first


def build_node_rows(
    state: ClusterState,
    own: str,
    silent: Mapping[str, str],
    versions: NodeVersions,
    seen: NodesSnapshot = EMPTY_SNAPSHOT,
) -> Iterator[status_records.NodeRow]:
    """The members, in the order of joining; only the leader knows versions and resources of others."""
    selector = NodeSelector(state)
    for member in state.members.values():
        is_self = member.node == own
        report = None if is_self else seen.reports.get(member.node)
        output = seen.outputs.get(member.node, NodeThroughput())
        yield status_records.NodeRow(
            node_id=member.node,
            self=is_self,
            session=member.session,
            cores=member.cores,
            gpus=member.gpus,
            memory_bytes=member.memory_bytes,
            alive=member.node not in silent,
            draining=member.draining,
            joined_at=member.joined_at,
            public_key=member.public_key,
            versions=versions if is_self else None if report is None else report.versions,
            voter=member.node in state.voters,
            spot=member.spot,
            addresses=member.addresses,
            unfit=seen.unfit.get(member.node) or silent.get(member.node, ""),
            unfit_reason=seen.unfit_reasons.get(member.node, "") if member.node in seen.unfit else "",
            resources=None if report is None else report.resources,
            health=seen.health.get(member.node),
            heard_ago_s=seen.heard_ago_s.get(member.node),
            round_trip_s=None if report is None else report.round_trip_s,
            clock_ahead_s=None if report is None else report.clock_ahead_s,
            games_per_h=output.games_per_h,
            speed=selector.speed_of(member.node),
            gpu_devices=seen.gpus[member.node].devices if member.node in seen.gpus else (),
        )


def build_champion_rows(games: Iterable[status_records.GameStatus]) -> dict[str, status_records.ChampionRow]:
    """The champions, by configuration."""
    return {
        game.game: status_records.ChampionRow(
            sha256=it.sha256,
            version=it.version,
            elo=it.elo,
            since=it.since,
            elo_scale=it.elo_scale,
            elo_bound=it.elo_bound,
        )
        for game in games
        if (it := game.champion) is not None
    }


def build_elo_status(learner: Learner) -> status_records.EloStatus:
    """The champion's Elo, and the best of all nets, each with the gate's search."""
    rating = learner.rating(learner.champion)
    champion = elo_at_promotion(learner, learner.champion) if rating is None else rating.elo
    ratings = (learner.rating(sha256) for sha256 in rated_digests(learner) & learner.nets.keys())
    known = [it.elo for it in ratings if it is not None] + ([] if champion is None else [champion])
    return status_records.EloStatus(champion=champion, best=max(known, default=None), elo_scale=learner.elo_scale)


def champion_install_statuses(
    state: ClusterState, nets: ChampionInstallReports, settings: Settings
) -> dict[str, status_records.NetInstallStatus]:
    """Which nodes have the champions, by digest."""
    return {
        learner.champion: champion_install_status(state, learner, learner.champion, nets, settings)
        for learner in state.learners.values()
        if learner.champion is not None
    }


def champion_install_status(
    state: ClusterState, learner: Learner, champion: str, nets: ChampionInstallReports, settings: Settings
) -> status_records.NetInstallStatus:
    """Which nodes have installed a champion; it is missing on all others that should."""
    members = state.members.keys() | nets.installed.keys()
    has = {node for node in members if nets.installed.get(node, {}).get(learner.game) == champion}
    missing = tuple(sorted(node for node in members - has if should_install_champions(state, node)))
    awaited = {node: pending for node in missing if (pending := nets.awaited.get(node, {}).get(champion)) is not None}
    awaited |= {node: PendingNetDownload(problem=nets.silent[node]) for node in missing if node in nets.silent}
    receipts = [(node, it[champion]) for node, it in nets.receipts.items() if node in has and champion in it]
    return status_records.NetInstallStatus(
        nodes=tuple(sorted(has)),
        missing=missing,
        awaited=awaited,
        strategy=get_selected_strategy(settings, learner, champion),
        receipts=dict(receipts[:SMALL_CLUSTER_MAX]),
    )


def build_promotion_status(
    state: ClusterState, settings: Settings, games: Iterable[str], accepted: Mapping[int, PromotionTicket]
) -> status_records.PromotionStatus:
    """The latest gauntlet, the requests to promote, and the net that may be promoted next in each configuration."""
    return status_records.PromotionStatus(
        last_evaluation=last_evaluation(state),
        requests=list_tickets(state, status_records.REQUESTS_MAX, accepted),
        games={
            game: status_records.PendingPromotion(
                waiting=next_promotable_net(state.learner(game)), thresholds=gate_thresholds(settings, game)
            )
            for game in games
        },
    )


def next_promotable_net(learner: Learner) -> str | None:
    """The net that may become champion next."""
    for status in WAITING:
        for net in reversed(learner.nets.values()):
            fits = status is NetStatus.CANDIDATE or net.against == learner.champion
            if net.status is status and fits and net.sha256 not in learner.blocked:
                return net.sha256
    return None


def gate_thresholds(settings: Settings, game: str) -> dict[str, float]:
    """Shares of first places that a candidate must exceed, for the number of players of this configuration."""
    gate = gauntlet_options(settings)
    players = ConfigKey.parse(game).players
    shares = {"random": gate.random, "heuristic": gate.heuristic, "previous": gate.champion}
    return {name: to_multiplayer_win_rate(share, players) if 0 < share < 1 else share for name, share in shares.items()}
