"""Builds a learner from a sequence of verdicts."""

from typing import Self

from managers.state.records.learners import Learner, NetRecord, NetStatus, Reign, add_ladder_rating, with_net
from ringrift_core.evaluation.elo_conversion import elo_to_win_rate
from ringrift_core.players.ladder import EXPERT_ELOS
from tests.support.builders.cluster_state import GAME, rating_outcome

RUN_SAMPLES = 3_000_000


class LearningHistory:
    """Begins with a supplied champion. Elo is relative to the bundled net, and None leaves a champion unrated."""

    def __init__(self, start_elo: float | None = 0, games: int = 800) -> None:
        self.learner = Learner(game=GAME)
        self._games = games
        self._crown(self._add_net(RUN_SAMPLES, job=None), "manual", start_elo)

    def fail(self, count: int, size: str = "nano", samples: int = RUN_SAMPLES, share: float = 0.5) -> Self:
        for _ in range(count):
            self._add_net(samples, status=NetStatus.NOT_PASSED, arch=size, champion_share=share)
        return self

    def promote(self, elo: float | None) -> Self:
        self._crown(self._add_net(RUN_SAMPLES, status=NetStatus.PROMOTED), "gate", elo)
        return self

    def _add_net(self, samples: int, job: str | None = "training-1", **fields) -> NetRecord:
        number = len(self.learner.nets) + 1
        parent = self.learner.current
        earlier_samples = self.learner.nets[parent].samples_total if parent else 0
        net = NetRecord(
            sha256=f"{number:064x}", size_bytes=1, version=number, parent=parent, at=number, evaluations=0,
            samples_total=earlier_samples + samples, job=job, gauntlet="e" * 16, **fields,
        )  # fmt: skip
        self.learner = with_net(self.learner, net).model_copy(update={"current": net.sha256})
        return net

    def _crown(self, net: NetRecord, kind: str, elo: float | None) -> None:
        reign = Reign(sha256=net.sha256, seq=net.version, at=net.at, kind=kind, replaced=None, evidence=None, reason="")
        self.learner = self.learner.model_copy(update={"reigns": (*self.learner.reigns, reign)})
        if elo is not None:
            wins = round(self._games * elo_to_win_rate(elo))
            direct = rating_outcome(0).vs_bundled.model_dump() | {
                "games": self._games,
                "wins": wins,
                "share": wins / self._games,
            }
            outcome = rating_outcome(EXPERT_ELOS[GAME] + elo, vs_bundled=direct)
            self.learner = add_ladder_rating(self.learner, net.sha256, outcome, None, net.at)
