"""A node publishes its address in the trusted network, and reports why it cannot."""

from types import SimpleNamespace

import pytest

from p2p.training import trusted_network
from p2p.training.trusted_network import CHECK_S, duplicate_address_conditions
from ringrift_core.errors import TrainingError


def test_the_address_and_the_gpu_model_are_published_when_they_change(build_node, monkeypatch):
    node = build_node("a")
    node.jobs.host.trusted_network = "192.0.2.0/24"
    monkeypatch.setattr(trusted_network, "find_interface", lambda *_: SimpleNamespace(address="192.0.2.1"))
    node.start_service(node.files.network)

    def published():
        node.advance(CHECK_S)
        member = node.state.members["a"]
        return member.trusted_address, member.gpu_model

    def refuse(*_):
        raise TrainingError("it is a secondary address")

    assert published() == ("192.0.2.1", "")
    for name, model in [("", "GPU"), ("L4", "L4")]:
        node.gpus = [SimpleNamespace(name=name)]
        assert published() == ("192.0.2.1", model)
    monkeypatch.setattr(trusted_network, "find_interface", refuse)
    assert published() == ("", "")
    assert "secondary address" in node.files.network.conditions[0].message
    node.jobs.host.trusted_network = ""
    published()
    assert not node.files.network.conditions


@pytest.mark.parametrize("session", [2])
def test_nothing_is_proposed_before_the_session_has_joined(build_node, monkeypatch, session):
    node = build_node("a")
    node.session = session
    node.jobs.host.trusted_network = "192.0.2.0/24"
    monkeypatch.setattr(trusted_network, "find_interface", lambda *_: SimpleNamespace(address="192.0.2.1"))
    before = node.state
    node.run(node.files.network.publish_address())
    assert node.state is before


@pytest.mark.parametrize(
    ("own", "other", "is_duplicate"),
    [
        (("x", "a"), ("x", "b"), True),
        (("x", "a"), ("y", "b"), False),
        (("", "a"), ("", "b"), False),
        (("x",), ("x", "b"), False),
        (("x", "a"), ("x",), False),
        (("x", "a"), ("x", "a", "b"), False),
    ],
)
def test_an_address_is_a_duplicate_only_on_machines_that_are_known_to_differ(own, other, is_duplicate):
    members = [SimpleNamespace(node="n", trusted_address=address, hosts=hosts) for address, *hosts in (own, other)]
    assert bool(list(duplicate_address_conditions(members[0], members))) == is_duplicate
