"""Says what is wrong in a cluster, what that costs and what to do; pure.

Similar problems are merged into one line with a count. Each finder gives the share of the cluster's work that a problem
costs, from 0 (none, or unknown) to 1, and the lines are in that order.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Literal, NamedTuple

from managers.cluster.gpu_time import Waste
from managers.deciders.decision import Wait
from managers.deciders.signal_computer import CANDIDATES_STUCK
from managers.report.advice_records import Advice, AdviceLine, Remedy
from managers.report.headline import (
    LEARNING,
    RECENT_S,
    active_games,
    answering_voters,
    has_majority,
    headline_of,
    named,
    running_since,
)
from managers.report.node_causes import slowing
from managers.report.status_records import GameStatus, NodeRow, Status
from managers.report.words import ago, capital, counted, ended, lasting, listed, number, sentence, several
from managers.runtime.finding import CANONICAL, Finding
from managers.runtime.health import WELL
from managers.runtime.hindrance import WANTED, hindrance_of
from managers.state.schema import FINALIZE_HINT

ADVICE_MAX = 20  # lines in an answer
PLACES = {"machine": "node", "board": "game"}  # field of a line for the one that it is about
REASONS_MAX = 3  # that one line gives for several similar problems

MACHINES = Remedy(label="View machines", view="machines")
MODELS = Remedy(label="View models", view="models")
JOBS = Remedy(label="View jobs", view="jobs")
RESUME = Remedy(label="Resume", method="POST", path="/admin/resume", body={})
FETCH = Remedy(label="Fetch it now", method="POST", path="/admin/sync", body={"what": "models"})

Costly = Iterator[tuple[float, AdviceLine]]  # lines with the share of all work that each costs


class Shown(NamedTuple):
    """How findings of a kind are shown."""

    name: str  # with which the ids of their lines begin
    level: Literal["bad", "warn"]
    remedy: Remedy | None = None


SHOWN = {
    "member": Shown("doubted", "bad", MACHINES),
    "net": Shown("lost", "warn", MODELS),
    "helpers": Shown("helpers", "warn"),
}


def advice(status: Status, machines: Sequence[NodeRow] = ()) -> Advice:
    """The headline and the advice for a status; slow machines are named where the rows of `/nodes` are given."""
    found = troubles_of(status, machines)
    more = max(0, len(found) - ADVICE_MAX)
    hints = (FINALIZE_HINT,) if status.can_finalize else ()
    return Advice(at=status.at, headline=headline_of(status, found), advice=found[:ADVICE_MAX], more=more, hints=hints)


def troubles_of(status: Status, machines: Sequence[NodeRow] = ()) -> tuple[AdviceLine, ...]:
    """Everything that is wrong, the most costly first."""
    finders = (
        *(_halt, _majority, _failure, _machines, _stuck, _regressed, _without_games, _waits),
        *(_waste, _gpus, _missing_games, _findings, _held, _services),
    )
    found = [it for finder in finders for it in finder(status)]
    found += slow_machines(machines)
    return tuple(line for _, line in sorted(found, key=lambda it: -it[0]))


# ---- the whole cluster, or this node ----


def _halt(status: Status) -> Costly:
    if (halt := status.halt) is not None:
        text = f"{halt.by} halted everything {ago(halt.at, status.at)}: {ended(halt.reason)}"
        why = "No jobs will run until someone resumes them."
        yield 1.0, AdviceLine(id="halted", level="bad", text=text, why=why, cost="all work", remedy=RESUME)


def _majority(status: Status) -> Costly:
    if not has_majority(status):
        missing = listed(sorted(set(status.missing_voters) & set(status.voters)))
        text = f"No majority: {answering_voters(status)} of {len(status.voters)} voters responding."
        why = f"Selfplay continues, but no net can be promoted. Restart {missing}, or fix the connection to this node."
        cost = "all training and promotions"
        yield 1.0, AdviceLine(id="majority", level="bad", text=text, why=why, cost=cost, remedy=MACHINES)


def _failure(status: Status) -> Costly:
    if status.health.reasons and has_majority(status):
        text, why = f"{status.node_id} is failing.", sentence("; ".join(status.health.reasons))
        yield 1.0, AdviceLine(id="failing", level="bad", text=text, why=why, node=status.node_id)


def idle_machines(status: Status) -> dict[str, str]:
    """Machines that get no jobs, and why, unless their owners want it so."""
    found = {it.node_id: it.unfit or "silent" for it in status.peers if not it.draining and (it.unfit or not it.alive)}
    found |= {status.node_id: status.self.unfit} if status.self.unfit else {}
    return {node: why for node, why in found.items() if hindrance_of(why) not in WANTED}


def _machines(status: Status) -> Costly:
    if found := idle_machines(status):
        total, works = _machine_count(status), _some_machine_works(status)
        more = {"level": "warn" if works else "bad", "cost": f"{len(found)} of {counted(total, 'machine')}"}
        line = _line("machines", "machine", found, "is not accepting jobs", "are not accepting jobs", **more)
        none = line.model_copy(update={"text": "No machine is accepting jobs.", "why": _reasons(found)})
        yield (len(found) / total, line) if works else (1.0, none)


def slow_machines(rows: Sequence[NodeRow]) -> Costly:
    """Machines that take jobs, and something slows them down; costs the games that they fail to play."""
    slow = [(row, cause) for row in rows if (cause := slowing(row)) is not None]
    if slow:
        lost = sum(max(0.0, (row.expected_per_h or 0.0) - (row.games_per_h or 0.0)) for row, _ in slow)
        total, cost = sum(row.expected_per_h or 0.0 for row in rows), f"{counted(round(lost), 'game')} per hour"
        found, one = {row.node_id: cause.text for row, cause in slow}, "is slower than it should be"
        line = _line("slow", "machine", found, one, "are slower than they should be", cost=cost if lost >= 1 else "")
        yield lost / (total or 1.0), line


def _services(status: Status) -> Costly:
    down = {
        name: it.last_error or ("it is stalled" if it.stalled else it.state)
        for name, it in status.daemons.items()
        if not it.critical and (it.state not in WELL or it.stalled)
    }
    if down:
        node, path = status.node_id, f"/admin/daemons/{next(iter(down))}/restart"
        restart = Remedy(label="Restart the service", method="POST", path=path, body={})
        more = {"node": node, "remedy": restart if len(down) == 1 else None}
        yield 0.0, _line(f"services {node}", "service", down, f"of {node} is down", f"of {node} are down", **more)


def _waste(status: Status) -> Costly:
    if (efficiency := status.gpu_efficiency) is not None and efficiency.needs_attention:
        wasted, why = 1 - efficiency.share, f"{efficiency.why} {efficiency.remedy}"
        cost = f"{wasted * efficiency.gpu_hours:,.1f} of {efficiency.gpu_hours:,.1f} GPU hours"
        remedy = JOBS if efficiency.bottleneck in {Waste.TRAINING_BEHIND, Waste.TRAINING_STALLED} else MACHINES
        yield wasted, AdviceLine(id="waste", level="warn", text=efficiency.text, why=why, cost=cost, remedy=remedy)


def _gpus(status: Status) -> Costly:
    texts = [it.text for it in status.findings if it.what == "gpu"]
    if texts:
        text, why = ended(texts[0]), ""
        if len(texts) > 1:
            text, why = f"{capital(several(len(texts), 'problem'))} with GPUs.", _joined(texts)
        share = min(1.0, len(texts) / _machine_count(status))
        yield share, AdviceLine(id="gpus", level="warn", text=text, why=why, remedy=MACHINES)


def _findings(status: Status) -> Costly:
    """All other findings, in the words of the code that found them."""
    for it in status.findings:
        if it.what != "gpu":
            yield 0.0, _found(status, it)


def _found(status: Status, it: Finding) -> AdviceLine:
    game = it.game if it.game in {row.game for row in status.games} else None
    if it.what in CANONICAL:
        name, node = f"canonical {it.game} {status.node_id}", status.node_id
        text, why = f"The installed champion of {it.game} on {node} is {it.what}.", sentence(it.text)
        remedy = FETCH if it.what == "missing" else None
        return AdviceLine(id=name, level="warn", text=text, why=why, game=game, node=node, remedy=remedy)
    name, level, remedy = SHOWN.get(it.what) or Shown(f"danger {it.what}", "warn")
    text, why = sentence(it.text), sentence(it.advice)
    name = f"{name} {it.node or it.game}".strip()
    return AdviceLine(id=name, level=level, text=text, why=why, game=game, node=it.node or None, remedy=remedy)


# ---- configurations and their games ----


def _stuck(status: Status) -> Costly:
    found = {}
    for it in status.games:
        if it.stuck >= CANDIDATES_STUCK and not it.paused:
            latest = f". The latest: {it.candidates[0].reason}" if it.candidates and it.candidates[0].reason else ""
            found[it.game] = f"{number(it.stuck)} candidates in a row did not pass{latest}"
    yield from _of_games(status, "stuck", found, "is not improving", "are not improving", MODELS)


def _regressed(status: Status) -> Costly:
    for game in status.games:
        if game.regression and game.champion is not None:
            text = f"The champion of {game.game}, {named(game.champion)}, is weaker than the one before it."
            back = Remedy(label="Roll back", method="POST", path="/admin/rollback", body={"model_id": game.game})
            remedy = back if game.champion.previous is not None else MODELS
            why = "The rating difference is larger than the margin of error."
            cost = _of_selfplay(_share(status, game))
            line = AdviceLine(
                id=f"regression {game.game}", level="bad", text=text, why=why, cost=cost, game=game.game, remedy=remedy
            )
            yield _share(status, game), line


def _without_games(status: Status) -> Costly:
    """Configurations that are trained, but no longer get new games."""
    if not status.running or status.halt is not None or status.at - running_since(status) < RECENT_S:
        return
    ages_s = {it.game: 3600 * it.freshness_h for it in active_games(status) if it.freshness_h is not None and it.nets}
    found = {game: f"its newest games are {lasting(age_s)} old" for game, age_s in ages_s.items() if age_s > RECENT_S}
    yield from _of_games(status, "no games", found, "has no new games", "have no new games", JOBS)


def _waits(status: Status) -> Costly:
    """What is stuck: jobs that keep failing, and those that need someone to act."""
    by_kind: dict[str, dict[str, Wait]] = defaultdict(dict)
    for wait in status.waits:
        if wait.is_trouble:
            by_kind[wait.what].setdefault(wait.game, wait)
    for what, waits in by_kind.items():
        share = sum(_share(status, it) for it in status.games if it.game in waits) if what in LEARNING else 0.0
        why = _why({game: it.why for game, it in waits.items()})
        if any(it.lacks_memory for it in waits.values()) and (idle := idle_machines(status)):  # one may have enough
            why += f" Machines without jobs: {_reasons(idle)}"
        line = AdviceLine(
            id=f"waits {what}",
            level="bad" if what in LEARNING else "warn",
            text=f"{capital(what)} of {listed(list(waits))} is stuck.",
            why=why,
            cost=_of_selfplay(share),
            game=next(iter(waits)) if len(waits) == 1 else None,
            remedy=MODELS if what in {"promotion", "rollback"} else JOBS,
        )
        yield share, line


def _missing_games(status: Status) -> Costly:
    totals = {it.game: it.games for it in status.games}
    for it in status.missing:
        total, game = max(it.games, totals.get(it.game, 0)), it.game
        text = f"{it.games:,} games of {game} ({it.shards:,} shards) are only on machines that are offline."
        why = f"They were last seen on {listed(it.nodes)}: restart {'it' if len(it.nodes) == 1 else 'them'}."
        name, cost = f"missing {game} {' '.join(it.nodes)}", f"{it.games:,} of {total:,} games"
        line = AdviceLine(id=name, level="warn", text=text, why=why, cost=cost, game=game, remedy=MACHINES)
        yield it.games / max(1, total) / max(1, len(status.games)), line


def _held(status: Status) -> Costly:
    for it in status.games:
        if it.held:
            text, why = f"Automatic rollbacks of {it.game} are paused until someone reviews them.", sentence(it.held)
            yield 0.0, AdviceLine(id=f"held {it.game}", level="warn", text=text, why=why, game=it.game, remedy=MODELS)


# ---- wording ----


def _line(kind: str, noun: str, found: Mapping[str, str], one: str, many: str, **more: object) -> AdviceLine:
    """One line for all machines or others with the same trouble; `found` says why, by name."""
    text, why, where = f"{capital(several(len(found), noun))} {many}.", _reasons(found), dict[str, object]()
    if len(found) == 1:
        ((name, reason),) = found.items()
        text, why, where = f"{name} {one}.", sentence(reason), {PLACES[noun]: name} if noun in PLACES else {}
    usual = {"id": kind, "level": "warn", "remedy": MACHINES}
    return AdviceLine.model_validate({**usual, "text": text, "why": why, **where, **more})


def _of_games(status: Status, kind: str, found: Mapping[str, str], one: str, many: str, remedy: Remedy) -> Costly:
    if found:
        share = sum(_share(status, it) for it in status.games if it.game in found)
        more = {"level": "bad", "cost": _of_selfplay(share), "remedy": remedy}
        yield share, _line(kind, "board", found, one, many, **more)


def _machine_count(status: Status) -> int:
    """This node and all others; a status has room for more silent ones than a cluster has."""
    return 1 + status.alive_peer_count + sum(not it.alive for it in status.peers)


def _some_machine_works(status: Status) -> bool:
    """Whether any machine with cores for jobs takes some; a status has those in trouble first, and not all others."""
    if status.self.cores and not status.self.unfit:
        return True
    alive = [it for it in status.peers if it.alive]
    return len(alive) < status.alive_peer_count or any(it.cores and not it.unfit and not it.draining for it in alive)


def _share(status: Status, game: GameStatus) -> float:
    """The share of all selfplay that a game gets; an equal one if that is unknown."""
    return 1 / len(status.games) if game.selfplay_share is None else game.selfplay_share


def _of_selfplay(share: float) -> str:
    return f"{100 * share:.0f} % of selfplay" if share else ""


def _why(found: Mapping[str, str]) -> str:
    """Why something is wrong with one thing, or with several by name."""
    return _reasons(found) if len(found) > 1 else sentence(next(iter(found.values())))


def _reasons(found: Mapping[str, str]) -> str:
    return _joined([f"{name}: {text}" for name, text in found.items()])


def _joined(texts: Sequence[str]) -> str:
    """The first few of several reasons."""
    more = f"; and {len(texts) - REASONS_MAX} more" if len(texts) > REASONS_MAX else ""
    return ended("; ".join(text.rstrip(".") for text in texts[:REASONS_MAX]) + more)
