"""The environment with which a rented machine starts."""

import ast

import pytest

from p2p.rental.launch_spec import build_launch_spec
from ringrift_core.errors import InvalidArgumentError


def test_the_digest_is_split_from_the_source_and_empty_variables_are_left_out():
    order = build_launch_spec(
        "name", "token", "http://owner.example/a#sha256=abc", lost_minutes=7, options=["-a", "-b"]
    )
    assert order.environment == {
        "RENTAL_TOKEN": "token",
        "RENTAL_SOURCE": "http://owner.example/a",
        "RENTAL_SHA256": "abc",
        "RENTAL_LOST_MINUTES": "7",
        "RENTAL_FIRST_SECONDS": "1800",
        "RENTAL_OPTIONS": "-a -b",
    }


def test_only_a_plan_with_its_own_image_starts_in_ssh_mode():
    default = build_launch_spec("name", "token", "source")
    assert (default.image.rpartition("-")[2], default.has_ssh) == ("trixie", False)
    assert build_launch_spec("name", "token", "source", image="pytorch/pytorch").has_ssh


def test_an_option_that_the_shell_would_split_is_refused():
    with pytest.raises(InvalidArgumentError, match="spaces"):
        build_launch_spec("name", "token", "source", options=["--cores 2"])


def test_the_watchdog_needs_no_new_syntax_so_it_ends_a_machine_whose_python_is_too_old_for_the_node():
    script = build_launch_spec("name", "token", "http://renter/source").start
    watchdog = script.split("END_OF_PROGRAM'\n")[1].split("\nEND_OF_PROGRAM")[0]
    assert "def self_destruct" in watchdog
    ast.parse(watchdog, feature_version=(3, 11))
