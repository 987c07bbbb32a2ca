"""Notices: decides which notifications a node sends, from successive statuses; pure."""

from typing import Literal, NamedTuple

from managers.report.advice import advice
from managers.report.advice_records import Headline
from managers.report.headline import new_champion, rank_of
from managers.report.status_records import Status

LASTING_S = 60.0  # how long a headline must last before a notification is sent


class Notice(NamedTuple):
    """A message."""

    kind: Literal["trouble", "champion"]
    text: str


class Notices:
    """Call `due` with each status of a node. It returns what to send now; one node of the cluster sends it.

    A problem is sent once after it has lasted a minute, and once by the same node when it is resolved.
    """

    def __init__(self) -> None:
        self._headline_id = ""
        self._since = 0.0
        self._sent: dict[str, Headline] = {}  # troubles that are not over, by id
        self._champions: dict[str, str] | None = None  # digests by configuration; None before the first status

    def due(self, status: Status) -> tuple[Notice, ...]:
        """The messages that are due."""
        return (*self._troubles(status), *self._promotions(status))

    def _troubles(self, status: Status) -> list[Notice]:
        headline = advice(status).headline
        if headline.id != self._headline_id:
            self._headline_id, self._since = headline.id, status.at
        if status.at - self._since < LASTING_S:
            return []
        # rules after the headline's were not tested, so their problems may persist
        over = [it for it in self._sent.values() if it.id != headline.id and rank_of(it) <= rank_of(headline)]
        for it in over:
            del self._sent[it.id]
        found = [Notice("trouble", f"Resolved: {it.text}") for it in over]
        if headline.level == "bad" and headline.id not in self._sent and speaks(status):
            self._sent[headline.id] = headline
            found.append(Notice("trouble", f"{headline.text} {headline.second}".strip()))
        return found

    def _promotions(self, status: Status) -> list[Notice]:
        known = self._champions
        self._champions = {it.game: it.champion.sha256 for it in status.games if it.champion is not None}
        if known is None or not speaks(status):
            return []
        return [
            Notice("champion", new_champion(it.game, it.champion))
            for it in status.games
            if it.champion is not None and it.champion.kind != "rollback" and known.get(it.game) != it.champion.sha256
        ]


def speaks(status: Status) -> bool:
    """Whether this node speaks for the cluster: the leader or, while that is gone, the first voter that answers."""
    answering = set(status.voters) - set(status.missing_voters)
    if not status.voters or status.leader_id in answering:
        return status.leader_id == status.node_id
    return status.node_id == min(answering, default=None)
