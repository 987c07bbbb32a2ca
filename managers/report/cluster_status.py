"""Builds the status of the cluster: nodes, champions, ratings, installed nets and requests to promote; pure."""

from collections.abc import Collection, Iterable, Iterator, Mapping

from managers.cluster.download_reports import ChampionInstallReports, PendingNetDownload
from managers.cluster.game_rates import NodeThroughput
from managers.cluster.hardware_reports import NodeVersions
from managers.cluster.heartbeat_table import EMPTY_SNAPSHOT, NodesSnapshot
from managers.deciders.learning.feedback_loop_controller import gauntlet_options
from managers.deciders.learning.traffic_budgets import should_install_champions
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

# The statuses of nets that may still be promoted, the nearest to promotion first.
WAITING = (NetStatus.PASSED, NetStatus.CANDIDATE)


def build_node_rows(
    state: ClusterState,
    own: str,
    silent: Mapping[str, str],
    versions: NodeVersions,
    seen: NodesSnapshot = EMPTY_SNAPSHOT,
    voters: Collection[str] = (),
) -> Iterator[status_records.NodeRow]:
    """Yield a row for each member, in the order of joining.

    `own` is this node's name, and `versions` are its versions. `silent` has a message for each node that is out of
    contact. Only the leader knows the versions and resources of the others. `voters` are the nodes that vote now.
    """
    selector = NodeSelector(state)
    for member in state.members.values():
        is_self = member.node == own
        report = None if is_self else seen.reports.get(member.node)
        reported_versions = None if report is None else report.versions
        unfit = seen.unfit.get(member.node)
        throughput = seen.outputs.get(member.node, NodeThroughput())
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
            versions=versions if is_self else reported_versions,
            voter=member.node in voters,
            spot=member.spot,
            addresses=member.addresses,
            unfit=silent.get(member.node, "") if unfit is None else unfit.summary,
            unfit_reason="" if unfit is None else unfit.reason,
            resources=None if report is None else report.resources,
            health=seen.health.get(member.node),
            heard_ago_s=seen.heard_ago_s.get(member.node),
            round_trip_s=None if report is None else report.round_trip_s,
            clock_ahead_s=None if report is None else report.clock_ahead_s,
            games_per_h=throughput.games_per_h,
            speed=selector.speed_of(member.node),
            gpu_devices=seen.gpus[member.node].devices if member.node in seen.gpus else (),
        )


def build_champion_rows(games: Iterable[status_records.GameStatus]) -> dict[str, status_records.ChampionRow]:
    """Build the short row of each game's champion, by game."""
    champions = {game.game: game.champion for game in games if game.champion is not None}
    return {
        game: status_records.ChampionRow(
            sha256=champion.sha256,
            version=champion.version,
            elo=champion.elo,
            since=champion.since,
            elo_scale=champion.elo_scale,
            elo_bound=champion.elo_bound,
        )
        for game, champion in champions.items()
    }


def build_elo_status(learner: Learner) -> status_records.EloStatus:
    """Return the champion's Elo and the best Elo of all nets, both measured with the search that gauntlets use."""
    rating = learner.rating(learner.champion)
    champion_elo = elo_at_promotion(learner, learner.champion) if rating is None else rating.elo
    ratings = (learner.rating(sha256) for sha256 in rated_digests(learner) & learner.nets.keys())
    elos = [rating.elo for rating in ratings if rating is not None]
    if champion_elo is not None:
        elos.append(champion_elo)
    return status_records.EloStatus(champion=champion_elo, best=max(elos, default=None), elo_scale=learner.elo_scale)


def champion_install_statuses(
    state: ClusterState, nets: ChampionInstallReports, settings: Settings
) -> dict[str, status_records.NetInstallStatus]:
    """Report which nodes have installed each champion, by digest."""
    return {
        learner.champion: champion_install_status(state, learner, learner.champion, nets, settings)
        for learner in state.learners.values()
        if learner.champion is not None
    }


def champion_install_status(
    state: ClusterState, learner: Learner, champion: str, nets: ChampionInstallReports, settings: Settings
) -> status_records.NetInstallStatus:
    """Report which nodes have installed a champion, and which should have it but do not."""
    members = state.members.keys() | nets.installed.keys()
    installed_nodes = {node for node in members if nets.installed.get(node, {}).get(learner.game) == champion}
    missing = tuple(sorted(node for node in members - installed_nodes if should_install_champions(state, node)))

    pending_downloads = {
        node: nets.awaited[node][champion] for node in missing if champion in nets.awaited.get(node, {})
    }
    pending_downloads |= {
        node: PendingNetDownload(problem=nets.silent[node]) for node in missing if node in nets.silent
    }
    receipts = [
        (node, by_digest[champion])
        for node, by_digest in nets.receipts.items()
        if node in installed_nodes and champion in by_digest
    ]
    return status_records.NetInstallStatus(
        nodes=tuple(sorted(installed_nodes)),
        missing=missing,
        awaited=pending_downloads,
        strategy=get_selected_strategy(settings, learner, champion),
        receipts=dict(receipts[:SMALL_CLUSTER_MAX]),
    )


def build_promotion_status(
    state: ClusterState, settings: Settings, games: Iterable[str], accepted: Mapping[int, PromotionTicket]
) -> status_records.PromotionStatus:
    """Report the latest gauntlet, the requests to promote, and the net that each game may promote next."""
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
    """Return the digest of the net that may become champion next, if there is one."""
    for status in WAITING:
        for net in reversed(learner.nets.values()):
            # A passed gauntlet counts only if it was played against the present champion.
            is_current = status is NetStatus.CANDIDATE or net.against == learner.champion
            if net.status is status and is_current and net.sha256 not in learner.blocked:
                return net.sha256
    return None


def gate_thresholds(settings: Settings, game: str) -> dict[str, float]:
    """Return the share of first places that a candidate must exceed, by opponent, for this game's player count."""
    gate = gauntlet_options(settings)
    players = ConfigKey.parse(game).players
    # The gate's settings are two-player win rates, so they are converted to this number of players.
    shares = {"random": gate.random, "heuristic": gate.heuristic, "previous": gate.champion}
    return {name: to_multiplayer_win_rate(share, players) if 0 < share < 1 else share for name, share in shares.items()}
