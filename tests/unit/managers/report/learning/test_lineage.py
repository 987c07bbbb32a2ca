"""The ancestors of a net, from the state and from the registry."""

from types import SimpleNamespace

import pytest

from managers.report.learning.lineage import trace_lineage
from tests.support.builders.cluster_state import GAME, A, B, C
from tests.unit.managers.deciders.snapshots import make_ended_job, make_learner, make_net, make_run, make_state


def build_registry(folder, *versions):
    return SimpleNamespace(files=SimpleNamespace(root=folder), versions=lambda _: versions)


def test_the_lineage_continues_in_the_registry_and_ends_at_an_unknown_net(tmp_path):
    stored = SimpleNamespace(
        sha256=B,
        parent=A,
        label=2,
        trained_at="1970-01-01T00:01:00+00:00",
        rules_digest="rules",
        train={"steps": 7, "seed": "text"},
        data={"rows": 9},
    )
    state = make_state(make_learner(make_net(C, parent=B, version=3, at=90, job="j0")), make_ended_job(make_run()))
    lineage = trace_lineage(state, build_registry(tmp_path, stored), GAME, C)
    assert [(net.version, net.at, net.steps, net.rows, net.seed, net.rules) for net in lineage] == [
        (3, 90, 100, 1000, 1, None),
        (2, 60, 7, 9, None, "rules"),
        (None,) * 6,
    ]


@pytest.mark.parametrize(("limit", "ancestors"), [(9, [A, B]), (1, [A])])
def test_a_cycle_and_a_very_long_lineage_are_cut_off(tmp_path, monkeypatch, limit, ancestors):
    monkeypatch.setattr("managers.report.learning.lineage.ANCESTORS_MAX", limit)
    state = make_state(make_learner(make_net(A, parent=B), make_net(B, parent=A)))
    assert [net.sha256 for net in trace_lineage(state, build_registry(tmp_path), GAME, A)] == ancestors
