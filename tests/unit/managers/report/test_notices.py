"""Who is told what, and how often: a simulated cluster, one status a second."""

from managers.report.headline import RULES
from managers.report.notices import LASTING_S, Notice, Notices, speaks
from managers.report.status_records import Status
from managers.state.members import Halt
from tests.commanded import digest
from tests.prepared_status import NOW, board, champion, status

VOTERS = ("b", "c", "gpu-1")
WELL = status(board(hours=1), leader_id="gpu-1", voters=VOTERS)
HALTED = WELL.model_copy(update={"halt": Halt(by="admin", reason="x", at=NOW)})
CUT_OFF = WELL.model_copy(update={"missing_voters": ("b", "c")})


class Told:
    """What a node has sent while its statuses went by."""

    def __init__(self) -> None:
        self.notices = Notices()
        self.at = NOW

    def during(self, found: Status, seconds: float) -> list[Notice]:
        sent: list[Notice] = []
        for _ in range(int(seconds)):
            self.at += 1
            sent += self.notices.due(found.model_copy(update={"at": self.at}))
        return sent


def test_a_trouble_is_told_once_after_a_minute_and_once_when_it_is_over():
    told = Told()
    assert told.during(WELL, 100) == []
    assert told.during(HALTED, LASTING_S) == []
    (notice,) = told.during(HALTED, 1000)
    assert notice.kind == "trouble"
    assert notice.text.startswith("admin halted everything")
    assert told.during(WELL, LASTING_S) == []
    (over,) = told.during(WELL, 1000)
    assert over.text.startswith("Resolved: admin halted everything")


def test_a_short_trouble_is_not_told_nor_is_a_short_recovery():
    told = Told()
    for _ in range(20):
        assert told.during(HALTED, LASTING_S - 1) == []
        assert told.during(WELL, LASTING_S - 1) == []
    assert len(told.during(HALTED, 100)) == 1
    assert told.during(WELL, LASTING_S - 1) == []
    assert told.during(HALTED, 1000) == [], "it is the same one"


def test_a_trouble_behind_a_greater_one_is_not_told_twice():
    told = Told()
    assert len(told.during(HALTED, 100)) == 1
    both = HALTED.model_copy(update={"missing_voters": ("b", "c")})
    assert [it.text[:12] for it in told.during(both, 100)] == ["No majority:"]
    assert [it.text[:22] for it in told.during(HALTED, 100)] == ["Resolved: No majority:"]
    assert list(RULES).index("majority") < list(RULES).index("halted"), "otherwise this tests nothing"


def test_a_champion_is_told_once_and_not_when_the_node_starts():
    told = Told()
    assert told.during(WELL, 10) == []
    new = WELL.model_copy(update={"games": (board(champion=champion(0, sha256=digest(5), version=5)),)})
    assert told.during(new, 10) == [Notice("champion", "hex8_2p has a new champion: v5, Elo 1312 ± 24.")]
    back = WELL.model_copy(update={"games": (board(champion=champion(0, kind="rollback")),)})
    assert told.during(back, 10) == []


def test_one_node_speaks_the_leader_or_while_it_is_gone_the_first_voter_that_answers():
    assert speaks(status(leader_id="gpu-1")), "a cluster of one"
    assert speaks(WELL)
    assert speaks(CUT_OFF), "the leader is the one that is left"
    other = WELL.model_copy(update={"leader_id": "b"})
    assert not speaks(other)
    assert speaks(other.model_copy(update={"missing_voters": ("b", "c")}))
    assert not speaks(other.model_copy(update={"missing_voters": ("b",)})), "c is before gpu-1"
    assert Told().during(other.model_copy(update={"halt": HALTED.halt}), 100) == []
