"""What the activity feed says about each transition, and how much that matters."""

import pytest

from managers.events.transition_text import describe_transitions
from managers.state import commands
from tests.support.builders.cluster_state import GAME, A, B, C, StateBuilder, promotion, selfplay, training_outcome


class Feed(StateBuilder):
    def __init__(self):
        super().__init__("a", tick_s=1)
        self.lines = []
        self.join()
        self.configure({"seed": 1})

    def send(self, command):
        result = super().send(command)
        self.lines += describe_transitions(self.state, result)
        return result

    def weights(self, words):
        """The importance of each line that has these words."""
        return [line.weight for line in self.lines if words in line.text]


def test_an_admins_actions_are_outcomes_and_held_rollbacks_are_trouble():
    feed = Feed()
    feed.force_promote(A)
    feed.do(commands.HaltAll(by="ada", reason="smoke"))
    feed.configure({"seed": 2})
    feed.do(commands.SuspendAutoRollbacks(game=GAME, reason="too many"))
    feed.do(commands.SuspendAutoRollbacks(game=GAME, reason=""))
    feed.do(commands.ResumeAll(by="ada"))
    assert feed.lines[0].text.startswith("a ")
    assert feed.weights("initial settings from a: seed = 1") == ["step"]
    assert feed.weights("reviews them: too many") == ["trouble"]
    for words in ("halted by ada: smoke", "changed by a: seed = 2", "on again", "resumed", "was added", "without a"):
        assert feed.weights(words) == ["outcome"], words


def test_the_way_of_a_net_to_the_title_is_described():
    feed = Feed()
    feed.add_champion(A)
    feed.train_and_gate(B, "failed")
    feed.complete(feed.enqueue_training(), training_outcome(C).model_copy(update={"arch": "micro"}))
    feed.do(promotion(B, expected=A, how="manual").model_copy(update={"reason": "I like it"}))
    for words in (
        "100 steps from random weights",
        "passed against heuristic",
        "failed: as it went",
        "candidate v2 (bbbb",
        "grown to size micro",
        "): it won",
        "without a gauntlet (I like it)",
    ):
        assert feed.weights(words) == ["outcome"], words
    assert len(feed.weights("gauntlet of v1 (aaaa")) == 2


@pytest.mark.parametrize(
    ("cause", "weights"), [("failure", ["trouble"]), ("silence", ["trouble"]), ("restart", ["step"]), ("shutdown", [])]
)
def test_an_interrupted_run_is_trouble_unless_its_node_restarted(cause, weights):
    feed = Feed()
    job = feed.enqueue_training()
    fence = feed.start_job(job)
    restart = commands.Join(node="a", session=2, cores=1)
    interruptions = {
        "failure": [commands.Fail(job=job, fence=fence, reason="crashed", retry_after_s=0)],
        "silence": [commands.ExpireLeases(node="a", session=1)],
        "restart": [restart],
        "shutdown": [commands.RequeueJob(job=job, fence=fence, reason=""), restart],
    }
    for command in interruptions[cause]:
        feed.do(command)
    assert feed.weights("it was queued again") == feed.weights(" on a: ") == weights
    feed.start_job(job)
    assert "restarted, from its last checkpoint" in feed.lines[-1].text


def test_a_cancellation_gives_its_reason():
    feed = Feed()
    feed.do(commands.Cancel(job=feed.enqueue(selfplay()), reason="enough"))
    assert feed.weights("cancelled: enough") == ["step"]
