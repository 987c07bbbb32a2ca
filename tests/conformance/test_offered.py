"""Whatever a release has offered is still there: users have scripts."""

import json
import warnings

import pytest

from tests.conformance.offered import Tree, missing, offered, resolved
from tests.contract.releases import RELEASED, recorded_releases


@pytest.mark.parametrize("release", recorded_releases())
def test_everything_that_was_released_is_still_offered(release):
    """Commands, options, routes, fields, settings, variables, events, metrics and documented Python names."""
    released = json.loads((RELEASED / release / "offered.json").read_text("utf-8"))
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)  # old names may say that there are new ones
        now = {**offered(), "python": dict(resolved(released["python"]))}
    assert "\n".join(missing(released, now)) == ""


def test_what_is_gone_is_named():
    released: Tree = {"commands": {"ringrift show": {"--svg=": {}}, "ringrift play": {}}, "metrics": {}}
    now: Tree = {"commands": {"ringrift show": {"--svg": {}}}, "metrics": {"ringrift_tasks": {}}}
    assert list(missing(released, now)) == ["commands ringrift show --svg=", "commands ringrift play"]
